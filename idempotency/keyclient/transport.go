package keyclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/handlertx/fence"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/internal/util/backoff"
	"github.com/ackafter/ackafter/internal/util/httpmethod"
	"github.com/ackafter/ackafter/steps"
)

// Transport is an http.RoundTripper that repeats a request, with the same idempotency key, after a
// network error, a 429, 502, 503 or 504, or a 409 that has Retry-After. Use it only for servers that
// deduplicate by key. GET, HEAD and OPTIONS pass through unchanged.
//
// A request without a key gets a random one. In a step, a message handler or a keyed request handler,
// a missing key is an error, because each attempt of the handler would get a different one. In a step
// with steps.WithoutKeys, the request needs no key and is sent once.
//
// The zero value is ready for concurrent use. Numbers must not be negative.
type Transport struct {
	// Base sends each attempt. Nil means http.DefaultTransport.
	Base http.RoundTripper

	// Header is the name of the key's header. Empty means Idempotency-Key.
	Header string

	// Attempts limits the attempts, including the first. Zero means 4. A body without Request.GetBody
	// is buffered up to 1 MiB; a larger one is sent once.
	Attempts int

	// MaxDelay limits each wait. If Retry-After asks for more, or for a wait beyond the request's
	// deadline, that response is returned. Zero means 10 s.
	MaxDelay time.Duration
}

var errNoKey = errors.New("keyclient: a random key would change when the handler or step is retried")

// RoundTrip returns the result of the last attempt. Use http.Client.Timeout or the request's context
// to limit the total time.
//
// If the request has the context of a step's call, an error is marked by steps.NotSent if no attempt
// has obtained a connection, as reported by Base through net/http/httptrace. The step disregards the
// mark if an earlier request of the same call has obtained one.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if httpmethod.IsSafe(cmp.Or(r.Method, http.MethodGet)) {
		return base.RoundTrip(r)
	}
	// A dial error proves nothing: net/http also dials to resend a request whose connection was lost.
	var traced, connected atomic.Bool
	r = r.Clone(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { traced.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}))
	attempts, err := t.prepare(r)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, notSent(r, err)
	}
	response, err := t.send(base, r, attempts)
	if traced.Load() && !connected.Load() {
		return response, notSent(r, err)
	}
	if step, inStep := fence.StepFrom(r.Context()); inStep {
		step.Sent.Store(true)
	}
	return response, err
}

// notSent marks err, unless r follows a redirect, whose original request was sent. Without the context
// of a step, it is unknown whether an SDK has sent the same request before.
func notSent(r *http.Request, err error) error {
	_, inStep := fence.StepFrom(r.Context())
	if !inStep || r.Response != nil {
		return err
	}
	return steps.NotSent(err)
}

// prepare gives r a key and a repeatable body, and returns how often it may be sent.
func (t *Transport) prepare(r *http.Request) (attempts int, err error) {
	if t.Attempts < 0 || t.MaxDelay < 0 {
		return 0, errors.New("keyclient: Transport.Attempts and Transport.MaxDelay must not be negative")
	}
	step, inStep := fence.StepFrom(r.Context())
	switch name := cmp.Or(t.Header, "Idempotency-Key"); {
	case step.WithoutKeys:
		preventResend(r)
		return 1, nil
	case hasHeader(r.Header, name):
	case inStep || txguard.ClaimOf(r.Context()) != nil:
		return 0, fmt.Errorf("%w: set the header %s to the step's key", errNoKey, name)
	case r.Response != nil && r.Response.Request != nil: // http.Client copies only the caller's headers to a redirect
		r.Header.Set(name, r.Response.Request.Header.Get(name))
	default:
		r.Header.Set(name, outboxrow.RandomID())
	}
	if repeatable, err := bufferBody(r); !repeatable {
		return 1, err
	}
	return cmp.Or(t.Attempts, 4), nil
}

// preventResend keeps net/http from repeating r after a lost connection. It does so if r has one of two
// key headers in canonical form, and no body or one that it can reopen.
func preventResend(r *http.Request) {
	for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		switch values, ok := r.Header[name]; {
		case !ok:
		case r.Body != nil && r.Body != http.NoBody:
			r.GetBody = nil
		default: // adding an empty body would remove Content-Length
			delete(r.Header, name)
			r.Header[strings.ToLower(name)] = values
		}
	}
}

// hasHeader also finds a name that is not in canonical form, such as PayPal-Request-Id in a map literal.
func hasHeader(header http.Header, name string) bool {
	for n, values := range header {
		if strings.EqualFold(n, name) && cmp.Or(values...) != "" {
			return true
		}
	}
	return false
}

func bufferBody(r *http.Request) (repeatable bool, err error) {
	const limit = 1 << 20
	if r.Body == nil || r.Body == http.NoBody || r.GetBody != nil {
		return true, nil
	}
	body := r.Body
	defer context.AfterFunc(r.Context(), func() { _ = body.Close() })() // ends a blocked read
	head, err := io.ReadAll(io.LimitReader(body, limit+1))
	if err != nil {
		return false, fmt.Errorf("keyclient: read the request body: %w", cmp.Or(r.Context().Err(), err))
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), body), body}
	if len(head) <= limit {
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(head)), nil }
	}
	return r.GetBody != nil, nil
}

func (t *Transport) send(base http.RoundTripper, r *http.Request, attempts int) (*http.Response, error) {
	ctx := r.Context()
	for attempt := 1; ; attempt++ {
		response, err := base.RoundTrip(r)
		delay, ok := t.delay(ctx, attempt, response)
		if !ok || attempt == attempts {
			return response, err
		}
		if err == nil {
			_ = response.Body.Close()
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		case <-time.After(delay):
		}
		r = r.Clone(ctx)
		if r.GetBody != nil {
			r.Body, err = r.GetBody()
			if err != nil {
				return nil, fmt.Errorf("keyclient: reopen the request body: %w", err)
			}
		}
	}
}

// delay returns the wait before the next attempt, and whether to make one. response is nil after an error.
func (t *Transport) delay(ctx context.Context, attempt int, response *http.Response) (time.Duration, bool) {
	limit := cmp.Or(t.MaxDelay, 10*time.Second)
	delay := backoff.Jittered(200*time.Millisecond, limit, attempt)
	if response != nil {
		if !isTemporary(response) {
			return 0, false
		}
		delay = max(delay, retryAfter(response.Header))
	}
	deadline, ok := ctx.Deadline()
	return delay, ctx.Err() == nil && delay <= limit && (!ok || delay < time.Until(deadline))
}

// CloseIdleConnections supports http.Client.CloseIdleConnections.
func (t *Transport) CloseIdleConnections() { (&http.Client{Transport: t.Base}).CloseIdleConnections() }
