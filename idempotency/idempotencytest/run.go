package idempotencytest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime/debug"

	"github.com/ackafter/ackafter/internal/sandbox"
	"github.com/ackafter/ackafter/internal/sandbox/checks"
	"github.com/ackafter/ackafter/internal/sandbox/tables"
)

// run is one scenario, with its own copy of the user's tables.
type run struct {
	*sandbox.Run
	fixture *fixture
	servers []*server
}

// close frees the connections of a run early, for a scenario that needs several runs.
func (r *run) close() {
	for _, s := range r.servers {
		s.Close()
	}
}

// withOtherKey makes request a different request with the same content. It requires that Config.Key is nil.
func withOtherKey(request *http.Request) *http.Request {
	request.Header.Set("Idempotency-Key", "c2a4e6d8-1b3f-4a57-8e90-6f5d4c3b2a19")
	return request
}

// start serves a request in the background. It returns a channel that is closed when the request has been
// served or the run has timed out, and a function that waits for that and fails the test in the latter case.
func (r *run) start(s *server, w http.ResponseWriter, request *http.Request) (finished <-chan struct{}, wait func()) {
	if r.fixture.Config.Key == nil && request.Header.Get("Idempotency-Key") == "" {
		request.Header.Set("Idempotency-Key", "5f0c7c1e-8a52-4b6d-9c3e-2d7f41a9b860") // constant, because step keys derive from it
	}
	ctx, finish := context.WithCancelCause(r.Ctx)
	go func() {
		defer func() {
			if v := recover(); v != nil {
				finish(fmt.Errorf("the handler panicked: %v\n\n%s", v, debug.Stack()))
			}
			finish(errServed)
		}()
		s.handler.ServeHTTP(w, request)
	}()
	return ctx.Done(), func() {
		<-ctx.Done()
		switch err := context.Cause(ctx); {
		case errors.Is(err, context.DeadlineExceeded):
			r.T.Fatalf("the handler did not return within %v (Case.Timeout)", r.DB.Timeout)
		case !errors.Is(err, errServed):
			r.T.Fatal(err)
		}
	}
}

var errServed = errors.New("the request has been served")

func (r *run) send(s *server, request *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	_, wait := r.start(s, w, request)
	wait()
	return w
}

// exec runs SQL in which %s is the schema of the keys.
func (r *run) exec(sql string) { r.Exec(fmt.Sprintf(sql, r.DB.Schema)) }

func (r *run) snapshot() tables.Schema { return append(r.Tables(), r.Effects()...) }

func (r *run) hasStoredKey() bool {
	return r.Count("select count(*) from "+r.DB.Schema+".api_idempotency where idempotency_key !~ '^generated-'") > 0
}

// report stops the test, unless the findings are only logged or accepted.
func (r *run) report(found []checks.Finding) {
	r.T.Helper()
	if text := r.fixture.checker.Report(r.T, found); text != "" {
		r.T.Fatal(text)
	}
}

func (r *run) requireNoStrayWrites() {
	record := r.Record()
	r.report(r.fixture.checker.StrayEvents(record))
	r.report(checks.StrayWrites(record.StrayWrites))
}

func (r *run) requireBaseline(advice string) {
	r.requireNoStrayWrites()
	if diff := r.DB.Diff(r.fixture.baseline, r.snapshot(), r.DB.Ignored); diff != "" {
		r.T.Fatalf("The result differs from that of a single request (- missing, + extra):\n\n%s\n%s", diff, advice+checks.RuleHandler.Link())
	}
}

// requireEqual compares two responses to the same request.
func (r *run) requireEqual(a, b *httptest.ResponseRecorder) {
	if a.Code != r.fixture.status || a.Code != b.Code || !bytes.Equal(a.Body.Bytes(), b.Body.Bytes()) {
		r.T.Fatalf("Both attempts must get the same response, with status %d. They got:\n\n%s\n%s\n"+
			"Check Config.Tenant, Key, Fingerprint and MaxAnswerBytes, and that the response is written behind the middleware.%s",
			r.fixture.status, describe(a), describe(b), checks.RuleResponses.Link())
	}
}

func describe(w *httptest.ResponseRecorder) string {
	return fmt.Sprintf("    %d %.500q\n", w.Code, w.Body)
}
