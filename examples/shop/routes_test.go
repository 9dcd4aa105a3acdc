package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProbeAliases(t *testing.T) {
	t.Parallel()
	handler := withProbeAliases(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.URL.Path)
	}))
	for path, want := range map[string]string{
		"/workers/readyz": "/readyz",
		"/workers/livez":  "/livez",
		"/api/readyz":     "/readyz/database",
		"/workers":        "/workers", // a page of the web UI
	} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
		require.Equal(t, want, response.Body.String(), path)
	}
}
