package idempotencytest

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"

	"github.com/ackafter/ackafter/internal/sandbox/checks"
)

func equalReplay(r *run) {
	first := r.send(r.newServer(), r.fixture.Request())
	replay := r.send(r.newServer(), r.fixture.Request())
	r.requireEqual(first, replay)
	for _, name := range r.fixture.stableHeaders {
		switch want, got := first.Header()[name], replay.Header()[name]; {
		case slices.Equal(want, got):
		case got == nil || name == "Set-Cookie":
			r.T.Logf("the header %s is not replayed; unless it is a credential, list it in Config.Headers", name)
		default:
			r.T.Errorf("the header %s is %q in the first response and %q in the replay", name, want, got)
		}
	}
}

// disconnected is a client that goes away when its response begins.
type disconnected struct {
	*httptest.ResponseRecorder
	cancel context.CancelFunc
}

func (w disconnected) WriteHeader(status int) {
	w.cancel()
	w.ResponseRecorder.WriteHeader(status)
}

func (disconnected) Write([]byte) (int, error) { return 0, net.ErrClosed }

func lostResponse(r *run) {
	request := r.fixture.Request()
	server := r.newServer()
	ctx, cancel := context.WithCancel(request.Context())
	defer cancel()
	_, wait := r.start(server, disconnected{httptest.NewRecorder(), cancel}, request.WithContext(ctx))
	wait()
	r.requireEqual(r.send(r.newServer(), r.fixture.Request()), r.send(server, r.fixture.Request()))
}

// race locks the keys until both requests wait for them.
func race(r *run) {
	lock, err := r.DB.Admin.Begin(r.Ctx)
	r.Check(err)
	defer func() { _ = lock.Rollback(r.Ctx) }()
	_, err = lock.Exec(r.Ctx, "lock table "+r.DB.Schema+".api_idempotency in exclusive mode")
	r.Check(err)
	a := httptest.NewRecorder()
	b := httptest.NewRecorder()
	_, waitA := r.start(r.newServer(), a, r.fixture.Request())
	_, waitB := r.start(r.newServer(), b, r.fixture.Request())
	r.AwaitBlocked(2, r.DB.Timeout/4, nil) // a middleware may hold back or reject the second request, so the wait is limited
	r.Check(lock.Rollback(r.Ctx))
	waitA()
	waitB()
	r.requireEqual(a, b)
}

func changedPayload(r *run) {
	server := r.newServer()
	r.send(server, r.fixture.Request())
	if w := r.send(server, r.changedRequest()); w.Code < http.StatusBadRequest || w.Header().Get("Idempotent-Replayed") != "" {
		r.T.Fatalf("A different request with the same key was not rejected:\n\n%s\nCheck that Config.Fingerprint covers the change.%s",
			describe(w), checks.RuleResponses.Link())
	}
}

func (r *run) sendAndRefuseCommit(server *server) *httptest.ResponseRecorder {
	r.exec(`create function %[1]s.reject() returns trigger language plpgsql as $$
begin raise serialization_failure using message = 'injected commit failure'; end $$;
create constraint trigger reject after insert on %[1]s.api_idempotency initially deferred for each row execute function %[1]s.reject()`)
	w := r.send(server, r.fixture.Request())
	r.exec("drop function %s.reject cascade")
	return w
}

func commitRefused(r *run) {
	server := r.newServer()
	w := r.sendAndRefuseCommit(server)
	if w.Code < http.StatusBadRequest {
		r.T.Fatalf("The client was told of a success that was rolled back:\n\n%s\nWrite to the ResponseWriter that the middleware provides.%s",
			describe(w), checks.RuleResponses.Link())
	}
	r.requireEqual(r.send(server, r.fixture.Request()), r.send(server, r.fixture.Request()))
}
