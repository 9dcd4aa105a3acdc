package idempotency

import (
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"
)

func send(w http.ResponseWriter, a Answer) {
	header := w.Header()
	applyChanges(header, a.Header)
	if a.Replayed {
		header.Set("Idempotent-Replayed", "true")
	}
	writeStatus(w, a.Status)
	if len(a.Body) > 0 { // compressing middleware turns an empty write into a body
		_, _ = w.Write(a.Body) // if the write fails, the client retries
	}
}

// sendReplay sends a stored response in an encoding that r accepts.
func sendReplay(w http.ResponseWriter, r *http.Request, a Answer) {
	content := decompressReplay(r, a)
	if content == nil {
		send(w, a)
		return
	}
	a.Body = nil
	send(w, a)
	_, _ = io.Copy(w, content) // if the write fails, the client retries
}

// writerState is the status and the size of the body that a framework's writer holds.
type writerState struct{ status, size int }

// stateOf returns the zero value unless w exposes its state, as the writers of gin, chi and echo do.
func stateOf(w http.ResponseWriter) (s writerState) {
	if w, ok := w.(interface{ Status() int }); ok {
		switch w := w.(type) {
		case interface{ Size() int }:
			s.size = max(w.Size(), 0)
		case interface{ BytesWritten() int }:
			s.size = w.BytesWritten()
		}
		s.status = w.Status()
		return s
	}
	// echo.Response has fields instead of methods, and this module does not depend on echo.
	if v := reflect.Indirect(reflect.ValueOf(w)); v.Kind() == reflect.Struct && strings.HasPrefix(v.Type().PkgPath(), "github.com/labstack/echo") {
		if status, size := v.FieldByName("Status"), v.FieldByName("Size"); status.CanInt() && size.CanInt() {
			return writerState{int(status.Int()), int(size.Int())}
		}
	}
	return s
}

// writeStatus sends status. If that is a failure, but a handler has bypassed its recorder and written a
// success to w, writeStatus breaks the connection while the response is still in the server's buffer.
func writeStatus(w http.ResponseWriter, status int) {
	w.WriteHeader(status)
	if status >= http.StatusBadRequest && stateOf(w).status/100 == 2 {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
	}
}
