package idempotencytest

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/sandbox"
	"github.com/ackafter/ackafter/internal/postgres/sandbox/tables"
)

// fixture is the state shared by one call of Run.
type fixture struct {
	Case
	db      *sandbox.DB
	ignored tables.Ignored

	// Set by runBaseline.
	baseline      tables.Schema
	status        int
	provider      *sandbox.Provider
	stableHeaders []string // equal in two runs, unlike a request ID
	statements    []string // of the handler
	spawns        bool     // the handler starts goroutines
	stableCalls   bool     // two runs send the same content to the provider
}

// markSQL marks each transaction that claims a key. The sandbox records every write without this mark.
const markSQL = `create function %[1]s.mark() returns trigger language plpgsql as $$
begin perform set_config('ackafter_test.inside', '1', true); return null; end $$;
create trigger mark before insert on %[1]s.api_idempotency execute function %[1]s.mark()`

func newFixture(t *testing.T, c Case) *fixture {
	t.Helper()
	fx := &fixture{Case: c, ignored: tables.Ignored{}}
	for _, name := range c.Ignore {
		fx.ignored[name] = true
	}
	fx.db = sandbox.Open(t, sandbox.Config{DatabaseURL: c.DatabaseURL, Setup: c.Setup, Migrate: c.Migrate, Timeout: c.Timeout})
	return fx
}

// newRun returns a run with new tables and no keys. Only one run may be in use at a time.
func (fx *fixture) newRun(t *testing.T) *run {
	t.Helper()
	db := fx.db.NewRun(t)
	ctx, cancel := context.WithTimeout(t.Context(), fx.Timeout)
	t.Cleanup(cancel)
	r := &run{fixture: fx, t: t, ctx: ctx, db: db, provider: &sandbox.Provider{Service: fx.HTTP}}
	r.tracer = &sandbox.Tracer{Run: r.db}
	t.Cleanup(r.tracer.Close)
	r.exec("delete from %s.api_idempotency")
	return r
}

// runBaseline records the outcome of a single request, and stops the test if that is already wrong.
func (fx *fixture) runBaseline(t *testing.T) {
	t.Helper()
	from := time.Now()
	r := fx.newRun(t)
	r.exec(markSQL)
	initial := r.snapshot()
	tr := r.newTracer()
	first := r.send(r.newTracedServer(tr), fx.Request())
	fx.statements, fx.spawns = tr.observed()
	fx.baseline = r.snapshot()
	fx.status = first.Code
	if r.count("select count(*) from "+fx.db.Schema+".api_idempotency where idempotency_key !~ '^generated-'") == 0 {
		t.Fatalf("the request stored no key. The route must use Env.Keys, and Case.Request must have a key and succeed. The response was:\n\n%s", describe(first))
	}
	r.requireNoStrayWrites()
	if tables.Diff(initial, fx.baseline, fx.ignored) == "" {
		t.Fatal("the handler changes no row and has no event or step. It must use the request's transaction and unqualified table names.")
	}
	if fx.Events != nil {
		events, err := r.db.Events(r.ctx)
		check(t, err)
		fx.Events(t, events)
	}
	if report := r.tracer.CheckStepWarnings(); fx.FailOnStepWarnings && report != "" {
		t.Fatal(report)
	}
	fx.provider = r.provider
	fx.findVariations(t, first.Header(), from)
}

// findVariations repeats the baseline run, to learn which columns and headers differ harmlessly.
func (fx *fixture) findVariations(t *testing.T, first http.Header, from time.Time) {
	t.Helper()
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // so that time.Now().Unix() differs
	r := fx.newRun(t)
	_, err := fx.db.Admin.Exec(r.ctx, tables.AdvanceSequencesSQL(), r.db.Schema)
	check(t, err)
	for name, values := range r.send(r.newServer(), fx.Request()).Header() {
		if slices.Equal(values, first[name]) {
			fx.stableHeaders = append(fx.stableHeaders, name)
		}
	}
	r.requireStableKeys(fx.provider)
	fx.stableCalls = slices.Equal(contents(r.provider), contents(fx.provider))
	for _, d := range tables.Differences(fx.baseline, r.snapshot(), fx.ignored) {
		fx.ignored[d.Column.Name] = d.Harmless(from, time.Now())
	}
	r.requireBaseline("No fault was injected, so the handler is not deterministic. List columns that may differ in Case.Ignore.")
}
