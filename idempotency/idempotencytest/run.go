package idempotencytest

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/postgres/sandbox"
	"github.com/ackafter/ackafter/internal/postgres/sandbox/tables"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// run is one scenario, with its own copy of the user's tables.
type run struct {
	fixture  *fixture
	t        *testing.T
	ctx      context.Context // expires after Case.Timeout
	db       *sandbox.Run
	tracer   *sandbox.Tracer
	provider *sandbox.Provider
	closers  []func() // of the servers
}

// newServer returns the user's handler with its own pool and Keys, like a separate process.
func (r *run) newServer() http.Handler { return r.newTracedServer(r.tracer) }

func (r *run) newTracedServer(tracer pgx.QueryTracer) http.Handler {
	poolConfig := r.db.Pool.Config()
	poolConfig.MaxConns = 4
	poolConfig.ConnConfig.Tracer = tracer
	pool, err := pgxpool.NewWithConfig(r.ctx, poolConfig)
	check(r.t, err)
	closePool := sync.OnceFunc(func() { syncutil.ClosedWithin(inBackground(pool.Close), 5*time.Second) }) // the handler may leak a connection
	r.t.Cleanup(closePool)
	r.closers = append(r.closers, closePool)
	cfg := r.fixture.Config
	cfg.Schema = r.fixture.db.Schema
	cfg.Wait = r.fixture.Timeout
	cfg.Logger = slog.New(slog.NewTextHandler(r.t.Output(), nil))
	keys, err := idempotency.New(pool, cfg)
	check(r.t, err)
	return r.fixture.Handler(Env{Keys: keys, Pool: pool, HTTP: &http.Client{Transport: r.provider}, Schema: cfg.Schema})
}

// close frees the connections of a run early, for a scenario that needs several runs.
func (r *run) close() {
	for _, closePool := range r.closers {
		closePool()
	}
	r.tracer.Close()
}

// withOtherKey makes request a different request with the same content. It requires that Config.Key is nil.
func withOtherKey(request *http.Request) *http.Request {
	request.Header.Set("Idempotency-Key", "c2a4e6d8-1b3f-4a57-8e90-6f5d4c3b2a19")
	return request
}

func inBackground(f func()) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	return done
}

// start serves a request in the background, and returns a function that waits for it.
func (r *run) start(server http.Handler, w http.ResponseWriter, request *http.Request) (wait func()) {
	if r.fixture.Config.Key == nil && request.Header.Get("Idempotency-Key") == "" {
		request.Header.Set("Idempotency-Key", "5f0c7c1e-8a52-4b6d-9c3e-2d7f41a9b860") // constant, because step keys derive from it
	}
	var panicked string
	done := inBackground(func() {
		defer func() {
			if v := recover(); v != nil {
				panicked = fmt.Sprintf("the handler panicked: %v\n\n%s", v, debug.Stack())
			}
		}()
		server.ServeHTTP(w, request)
	})
	return func() {
		select {
		case <-done:
		case <-r.ctx.Done():
			r.t.Fatalf("the handler did not return within %v (Case.Timeout)", r.fixture.Timeout)
		}
		if panicked != "" {
			r.t.Fatal(panicked)
		}
	}
}

func (r *run) send(server http.Handler, request *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r.start(server, w, request)()
	return w
}

// exec runs SQL in which %s is the schema of the keys.
func (r *run) exec(sql string) {
	_, err := r.fixture.db.Admin.Exec(r.ctx, fmt.Sprintf(sql, r.fixture.db.Schema))
	check(r.t, err)
}

func (r *run) count(sql string, args ...any) (n int) {
	check(r.t, r.fixture.db.Admin.QueryRow(r.ctx, sql, args...).Scan(&n))
	return n
}

func (r *run) snapshot() tables.Schema {
	own, err := r.db.Tables(r.ctx)
	check(r.t, err)
	effects, err := r.db.Effects(r.ctx)
	check(r.t, err)
	return append(own, effects...)
}

func (r *run) requireNoStrayWrites() {
	if report := r.tracer.CheckEvents(r.fixture.ignored); report != "" {
		r.t.Fatal(report)
	}
	writes, err := r.db.WritesOutsideTx(r.ctx, r.fixture.ignored)
	check(r.t, err)
	if len(writes) > 0 {
		r.t.Fatalf("the handler writes outside its transaction, so a retry can repeat this:\n\n    %s\n\n"+
			"Use the request's transaction, or list %q in Case.Ignore.", writes[0].SQL, writes[0].Relation)
	}
}

func (r *run) requireBaseline(advice string) {
	r.requireNoStrayWrites()
	if diff := tables.Diff(r.fixture.baseline, r.snapshot(), r.fixture.ignored); diff != "" {
		r.t.Fatalf("The result differs from that of a single request (- missing, + extra):\n\n%s\n%s", diff, advice)
	}
}

// requireEqual compares two responses to the same request.
func (r *run) requireEqual(a, b *httptest.ResponseRecorder) {
	if a.Code != r.fixture.status || a.Code != b.Code || !bytes.Equal(a.Body.Bytes(), b.Body.Bytes()) {
		r.t.Fatalf("Both attempts must get the same response, with status %d. They got:\n\n%s\n%s\n"+
			"Check Config.Tenant, Key, Fingerprint and MaxAnswerBytes, and that the response is written behind the middleware.",
			r.fixture.status, describe(a), describe(b))
	}
}

func describe(w *httptest.ResponseRecorder) string {
	return fmt.Sprintf("    %d %.500q\n", w.Code, w.Body)
}
