package provider

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

// Failure is an error or an error response that a request gets instead of reaching the mock. None of them means that
// the provider has declined the request. The zero value is no failure.
type Failure struct {
	Status  int   // of the response
	err     error // instead of a response
	planned bool  // it comes from the plan of an Outage; the others only hide an unexpected request from the mock
}

// LostResponses returns the failures without a response. Clients often treat a timeout differently from the others.
func LostResponses() []Failure {
	return []Failure{{err: io.ErrUnexpectedEOF}, {err: context.DeadlineExceeded}}
}

// ErrorResponses returns the failures with a response.
func ErrorResponses() []Failure {
	return []Failure{
		{Status: http.StatusInternalServerError},
		{Status: http.StatusTooManyRequests},
		{Status: http.StatusUnauthorized},
		{Status: http.StatusGatewayTimeout},
		{Status: http.StatusConflict}, // the key is in use, because an earlier try is still running
	}
}

// MayHaveActed reports whether a real provider can fail like this after it has acted.
func (f Failure) MayHaveActed() bool {
	return f.err != nil || f.Status >= http.StatusInternalServerError
}

// String returns what the client has got, for a report.
func (f Failure) String() string {
	if f.err != nil {
		return fmt.Sprintf("no response (%v)", f.err)
	}
	return fmt.Sprintf("the status %d", f.Status)
}

// write sends f as a response. The body is JSON, so that a wrong client that ignores the status decodes it without an error,
// as in production. It repeats the status, because some SDKs, such as Twilio's, read it only from the body.
//
// The body of a 401 omits the status. Suppose that a wrong client ignores the status, and decodes each body into a result
// whose field "status" is a string. A number there makes it fail by accident, so only this body exposes its mistake.
func (f Failure) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	if f.Status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "0")
	}
	w.WriteHeader(f.Status)
	status := fmt.Sprintf(`"status": %d, `, f.Status)
	if f.Status == http.StatusUnauthorized {
		status = ""
	}
	fmt.Fprintf(w, `{%s"error": {"type": "api_error", "message": %q}}`, status, http.StatusText(f.Status))
}
