package keyclient

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/steps"
)

// StatusError is a response whose status is not 2xx. [Check] returns errors that wrap it.
type StatusError struct {
	StatusCode int
	Body       []byte // the first 4 KiB
}

// Error returns the status and the beginning of the body.
func (e *StatusError) Error() string { return fmt.Sprintf("status %d: %.300q", e.StatusCode, e.Body) }

// Check returns nil for a 2xx response. For any other, it reads from the body, which the caller still
// closes, and returns a [*StatusError] that a step's call can return unchanged.
//
// refusals are the statuses with which the provider declines a request permanently; none means 402. They
// are marked by steps.Refuse, except for a response that [Transport] retries and for the problems of
// package idempotency: a key mismatch is not a decline. Every other error leaves the step's outcome
// unknown. Retry-After becomes consumer.RetryAfter. A mismatch or an expired response, which no retry
// can resolve, is marked by consumer.Permanent.
//
// If a redirect has turned the request into a GET, the response may be a login page or a list. Check then
// reports the redirect as an unknown outcome, except for a 303 that leads to a 2xx.
func Check(response *http.Response, refusals ...int) error {
	succeeded := response.StatusCode/100 == 2
	if status := redirectToGet(response); status != 0 && (status != http.StatusSeeOther || !succeeded) {
		return fmt.Errorf("%w: a redirect turned the request into a GET, which got status %d: check the URL and the credentials",
			&StatusError{StatusCode: status}, response.StatusCode)
	}
	if succeeded {
		return nil
	}
	if len(refusals) == 0 {
		refusals = []int{http.StatusPaymentRequired}
	}
	body, readErr := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	err := &StatusError{response.StatusCode, body}
	// A search also finds the problem type in the format of a custom Config.WriteError.
	isProblem := func(kind string) bool { return bytes.Contains(body, []byte("urn:ackafter:problem:"+kind)) }
	switch delay := retryAfter(response.Header); {
	case readErr != nil:
		return fmt.Errorf("%w: read the body: %w", err, readErr)
	case isProblem("key-mismatch"), isProblem("response-gone"):
		return consumer.Permanent(err)
	case slices.Contains(refusals, response.StatusCode) && !isTemporary(response) && !isProblem(""):
		return steps.Refuse(err)
	case delay > 0:
		return consumer.RetryAfter(delay, err)
	}
	return err
}

// redirectToGet returns the status of the redirect that changed the request's method, or zero.
func redirectToGet(response *http.Response) int {
	for r := response.Request; r != nil && r.Response != nil && r.Response.Request != nil; r = r.Response.Request {
		if r.Method != r.Response.Request.Method {
			return r.Response.StatusCode
		}
	}
	return 0
}

func isTemporary(response *http.Response) bool {
	if response.Header.Get("Idempotent-Replayed") == "true" { // a stored response does not change
		return false
	}
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return response.StatusCode == http.StatusConflict && response.Header.Get("Retry-After") != ""
}

// retryAfter returns the requested delay, up to one hour so that the key does not expire meanwhile.
// It returns zero if the header is missing or malformed.
func retryAfter(header http.Header) (delay time.Duration) {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		delay = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(value); err == nil {
		delay = time.Until(at)
	}
	return min(max(delay, 0), time.Hour)
}
