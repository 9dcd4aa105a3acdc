package idempotency_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
)

// firstStatus passes on only the first status, as the writers of most logging middleware do.
type firstStatus struct {
	http.ResponseWriter
	sent bool
}

func (w *firstStatus) WriteHeader(status int) {
	if !w.sent {
		w.ResponseWriter.WriteHeader(status)
	}
	w.sent = true
}

func TestHTTPErrorBehindAWriterThatHidesItsStatus(t *testing.T) {
	s := newShop(t)
	keyed := s.keys(config{}).Middleware("pay")
	send := func(key, want string, respond func(http.ResponseWriter)) {
		h := keyed(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.insertPayment(r.Context(), idempotency.FromContext(r.Context()).Tx)
			respond(&firstStatus{ResponseWriter: w})
		}))
		requireResponse(t, want, post(h, "Idempotency-Key", key))
	}
	send("late error", "500 declined", func(w http.ResponseWriter) {
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, "paid")
		http.Error(w, "declined", http.StatusPaymentRequired)
	})
	send("late error after the same headers", "500 declined", func(w http.ResponseWriter) {
		http.Error(w, "paid", http.StatusCreated)
		http.Error(w, "declined", http.StatusPaymentRequired)
	})
	s.requireRows(0)

	send("success through http.Error", "200 paid", func(w http.ResponseWriter) { http.Error(w, "paid", http.StatusOK) })
	send("late headers", "201 paid", func(w http.ResponseWriter) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.WriteHeader(http.StatusCreated)
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, "paid")
	})
	s.requireRows(2, "completed", "completed")
}

func TestFailRollsBackBehindAWriterThatHidesItsStatus(t *testing.T) {
	s := newShop(t)
	send := func(key string, status int) int {
		h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request := idempotency.FromContext(r.Context())
			s.insertPayment(r.Context(), request.Tx)
			w.WriteHeader(status)
			request.Fail(io.ErrUnexpectedEOF)
			w.WriteHeader(http.StatusBadGateway)
		})
		keys := s.keys(config{Keep: func(status int) bool { return status == http.StatusPaymentRequired }})
		return post(keys.Middleware("pay")(http.TimeoutHandler(h, testTimeout, "")), "Idempotency-Key", key).Code
	}
	require.Equal(t, http.StatusInternalServerError, send("success", http.StatusCreated))
	require.Equal(t, http.StatusConflict, send("error", http.StatusConflict))
	require.Equal(t, http.StatusPaymentRequired, send("stored error", http.StatusPaymentRequired))
	s.requireRows(0, "failed")
}

func TestWarningAboutABufferThatHidesItsStatus(t *testing.T) {
	s := newShop(t)
	var log strings.Builder
	keys, err := idempotency.New(s.Pool, config{Schema: s.Schema, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Tenant: func(*http.Request) string { return "alice" }})
	require.NoError(t, err)
	h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusCreated)
		http.Error(w, "declined", http.StatusPaymentRequired)
	})

	w := post(keys.Middleware("pay")(http.TimeoutHandler(h, testTimeout, "")))

	require.Equal(t, "nosniff", w.Header().Get("X-Content-Type-Options"))
	require.Contains(t, log.String(), "may have dropped an error status")
}
