package main

import "net/http"

// withProbeAliases also serves the probes of admin under /workers/, and the API's at /api/readyz,
// because deployments of the shop use those paths.
func withProbeAliases(admin http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", admin)
	mux.Handle("/workers/readyz", alias(admin, "/readyz"))
	mux.Handle("/workers/livez", alias(admin, "/livez"))
	mux.Handle("/api/readyz", alias(admin, "/readyz/database"))
	return mux
}

// alias serves each request as if it were for path.
func alias(next http.Handler, path string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Path = path
		r.URL.RawPath = ""
		next.ServeHTTP(w, r)
	}
}
