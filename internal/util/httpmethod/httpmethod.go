// Package httpmethod classifies HTTP methods, so that servers, clients and test kits agree on which requests need an idempotency key.
package httpmethod

import "net/http"

// IsSafe reports whether a request with this method only reads. The empty method is not safe: only in
// a client's request does it mean GET.
func IsSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}
