package idempotency_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
)

// Guarantee: R2.
func TestReplayEqualsTheFirstResponseWithoutCredentials(t *testing.T) {
	s := newShop(t)
	secrets := []string{"Set-Cookie", "Authorization", "X-Auth-Token", "X-Api-Key", "X-Pin"}
	h := s.handle(config{Headers: []string{"x-page-token"}, SecretHeaders: []string{"x-pin"}}, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) {
		for _, name := range append(secrets, "Access-Control-Allow-Credentials", "HX-Redirect", "X-Page-Token") {
			w.Header().Set(name, "v")
		}
	})
	want := post(h).Header()
	for _, name := range secrets {
		require.Contains(t, want, name)
		want.Del(name)
	}
	want.Set("Idempotent-Replayed", "true")
	require.Equal(t, want, post(h).Header())
}

// Each handler runs behind a middleware: without Keys, with Keys, and as a replay.
func TestResponseWriterMatchesNetHTTP(t *testing.T) {
	keys := newShop(t).keys(config{})
	for name, h := range map[string]func(http.ResponseWriter){
		"reads a header":           func(w http.ResponseWriter) { fmt.Fprint(w, w.Header().Get("X-Outer")) },
		"adds values":              func(w http.ResponseWriter) { w.Header().Add("Vary", "Accept"); w.Header().Add("X-Outer", "b") },
		"deletes a header":         func(w http.ResponseWriter) { w.Header().Del("X-Outer") },
		"sets a wrong length late": func(w http.ResponseWriter) { fmt.Fprint(w, "<html>"); w.Header().Set("Content-Length", "1") },
		"disables sniffing":        func(w http.ResponseWriter) { w.Header()["Content-Type"] = nil; fmt.Fprint(w, "<html>") },
		"sets a deadline": func(w http.ResponseWriter) {
			fmt.Fprint(w, http.NewResponseController(w).SetWriteDeadline(time.Time{}))
		},
		"sends trailers": func(w http.ResponseWriter) {
			w.Header().Set("Trailer", "X-Sum")
			fmt.Fprint(w, "body")
			w.Header().Set("X-Sum", "1")
			w.Header().Set(http.TrailerPrefix+"X-Undeclared", "2")
		},
		"writes after 204": func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusNoContent)
			_, err := fmt.Fprint(w, "body")
			assert.ErrorIs(t, err, http.ErrBodyNotAllowed)
		},
		"exceeds its length": func(w http.ResponseWriter) {
			w.Header().Set("Content-Length", "0")
			_, err := fmt.Fprint(w, "body")
			assert.ErrorIs(t, err, http.ErrContentLength)
		},
	} {
		want := fetch(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { h(w) }))
		keyed := keys.Handle(name, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) { h(w) })
		require.Equal(t, want, fetch(t, keyed), name)
		require.Equal(t, want, fetch(t, keyed), name)
	}
}

func TestHeaderSetAfterTheStatusIsKept(t *testing.T) {
	h := newShop(t).handle(config{}, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusCreated)
		w.Header().Set("Location", "/payments/1")
		fmt.Fprint(w, "paid")
		w.Header().Set("X-Fee", "2")
	})
	for range 2 {
		header := post(h).Result().Header
		require.Equal(t, []string{"/payments/1", "2"}, []string{header.Get("Location"), header.Get("X-Fee")})
	}
}

func fetch(t *testing.T, h http.Handler) string {
	id := rand.Text()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), http.Header{"X-Outer": {"a"}, "Vary": {"Origin"}, "X-Request-Id": {id}, "Date": nil})
		h.ServeHTTP(w, r)
	}))
	defer server.Close()
	r := request(server.URL, "")
	r.RequestURI = ""
	response, err := server.Client().Do(r)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	response.Header.Del("Idempotent-Replayed")
	return strings.ReplaceAll(fmt.Sprint(response.Status, response.Header, string(body), response.Trailer), id, "its own")
}

func gzipped(text string, modified int64) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.ModTime = time.Unix(modified, 0)
	fmt.Fprint(w, text)
	_ = w.Close()
	return b.String()
}

func TestRetryWithAnotherEncoding(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{MaxRequestBytes: 100}, s.pay)
	send := func(key, coding, body string) *httptest.ResponseRecorder {
		return serve(h, request("/", body, "Idempotency-Key", key, "Content-Encoding", coding))
	}
	requireResponse(t, "201 payment 1", send("k", "gzip", gzipped("10", 1)))
	requireResponse(t, "replayed 201 payment 1", send("k", "gzip", gzipped("10", 2)))
	requireResponse(t, "replayed 201 payment 1", send("k", "", "10"))
	requireProblem(t, 422, "key-mismatch", send("k", "gzip", gzipped("11", 1)))

	send("older", "", gzipped("10", 1)) // earlier releases hashed the compressed bytes
	requireResponse(t, "replayed 201 payment 2", send("older", "gzip", gzipped("10", 1)))

	large := strings.Repeat("0", 1000)
	requireResponse(t, "201 payment 3", send("large", "gzip", gzipped(large+"1", 1)))
	requireProblem(t, 422, "key-mismatch", send("large", "gzip", gzipped(large+"2", 1)))
}

func TestCompressedRequestKeepsTheHashOfEarlierReleases(t *testing.T) {
	s := newShop(t)
	var call idempotency.Call
	h := s.handle(config{}, func(_ pgx.Tx, w http.ResponseWriter, r *http.Request) {
		call = idempotency.FromContext(r.Context()).Call
		w.WriteHeader(http.StatusAccepted)
	})
	serve(h, request("/", gzipped("10", 1), "Idempotency-Key", "older")) // hashed without decompression
	serve(h, request("/", gzipped("10", 1), "Content-Encoding", "gzip"))
	require.Equal(t, 1, s.Int(t, `select count(distinct request_hash) from %s.api_idempotency`))

	keys, err := idempotency.New(s.Pool, config{Schema: s.Schema, DatabaseTimeout: testTimeout})
	require.NoError(t, err)
	require.NoError(t, pgx.BeginFunc(t.Context(), s.Pool, func(tx pgx.Tx) error {
		return keys.Finish(t.Context(), tx, call, idempotency.Answer{Status: 201, Body: []byte("paid")})
	}))
	w := serve(h, request("/", "10"))
	requireResponse(t, "replayed 201 paid", w)
	require.NotContains(t, w.Header(), "Ackafter-Content-Hash")
}

func TestReplayRespectsAcceptEncoding(t *testing.T) {
	compressed := gzipped("paid", 1)
	h := newShop(t).handle(config{}, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		fmt.Fprint(w, compressed)
	})
	post(h, "Accept-Encoding", "gzip")
	for accept, want := range map[string]string{"br, GZIP;q=0.5": compressed, "*": compressed, "": "paid", "*, gzip;q=0": "paid"} {
		w := post(h, "Accept-Encoding", accept)
		require.Equal(t, want, w.Body.String(), accept)
		require.Equal(t, want == compressed, w.Header().Get("Content-Encoding") == "gzip")
	}
}

// writeMeter discards a body, and records its size and that of the largest write.
type writeMeter struct {
	http.ResponseWriter
	total, largest int
}

func (w *writeMeter) Write(p []byte) (int, error) {
	w.total += len(p)
	w.largest = max(w.largest, len(p))
	return len(p), nil
}

func TestReplayIsDecompressedInPieces(t *testing.T) {
	const size = 8 << 20
	whole := gzipped(strings.Repeat("0", size), 1)
	truncated := whole[:len(whole)/2]
	h := newShop(t).handle(config{}, func(_ pgx.Tx, w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		fmt.Fprint(w, map[string]string{"whole": whole, "truncated": truncated}[r.Header.Get("Idempotency-Key")])
	})
	for key, want := range map[string]int{"whole": size, "truncated": len(truncated)} {
		post(h, "Idempotency-Key", key, "Accept-Encoding", "gzip")
		w := &writeMeter{ResponseWriter: httptest.NewRecorder()}
		h.ServeHTTP(w, request("/payments", `{"amount":10}`, "Idempotency-Key", key))
		require.Equal(t, want, w.total, key)
		require.Less(t, w.largest, 1<<20, key)
		require.Equal(t, key == "truncated", w.Header().Get("Content-Encoding") == "gzip", key)
	}
}

// bodyDetector stands for compressing middleware, which takes any Write for the start of a body.
type bodyDetector struct{ http.ResponseWriter }

func (w bodyDetector) Write(p []byte) (int, error) {
	w.Header().Set("Content-Encoding", "gzip")
	return w.ResponseWriter.Write(p)
}

func TestEmptyBodyIsNotWritten(t *testing.T) {
	h := newShop(t).handle(config{}, func(_ pgx.Tx, w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	w := post(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(bodyDetector{w}, r) }))
	require.Equal(t, http.StatusNoContent, w.Code)
	require.Empty(t, w.Header())
}
