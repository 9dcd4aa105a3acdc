package conformance

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

var scenarios = []struct {
	name     string
	run      func(*testing.T, *fixture, subject)
	userCode bool // applies only to subjects that call user code
}{
	{name: "read-only after failover", run: readOnlyAfterFailover},
	{name: "synchronous_commit off", run: asyncCommit},
	{name: "missing table", run: missingTable},
	{name: "missing privilege", run: missingPrivilege},
	{name: "pool exhausted", run: poolExhausted},
	{name: "callbacks use the pool", run: func(t *testing.T, f *fixture, s subject) { callbacksUseThePool(t, f, s) }, userCode: true},
	{name: "callback ignores its context", run: callbackIgnoresContext, userCode: true},
	{name: "nil config values", run: nilConfigValues},
}

// Guarantee: D6.
func TestConformance(t *testing.T) {
	t.Parallel()
	for _, s := range subjects {
		for _, scenario := range scenarios {
			if scenario.userCode && !s.userCode {
				continue
			}
			t.Run(s.name+"/"+scenario.name, func(t *testing.T) {
				t.Parallel()
				scenario.run(t, newFixture(t), s)
			})
		}
	}
}

// open configures s, and seeds the units of work that the scenario will submit.
func open(f *fixture, s subject, ids ...string) instance {
	in := s.open(f)
	if in.seed != nil {
		for _, id := range ids {
			in.seed(id)
		}
	}
	return in
}

// Once new connections can write, no call fails and no message is blamed.
func readOnlyAfterFailover(_ *testing.T, f *fixture, s subject) {
	in := open(f, s, "before", "after")
	f.start(in)
	f.requireSuccess(in, "before")
	f.failOver(s.table)
	f.requireSuccess(in, "after")
	f.requireNoneSetAside()
}

func asyncCommit(t *testing.T, f *fixture, s subject) {
	f.asyncCommit = true
	f.recordCommits(s.table)
	in := open(f, s, "a")
	if s.commit == refusesToStart {
		require.ErrorContains(t, in.service.Run(f.context(waitFor)), "synchronous_commit")
		return
	}
	f.start(in)
	f.requireSuccess(in, "a")
	require.Positive(t, f.admin.Int(t, "select count(*) from %s.commits"))
	if s.commit == turnsItOn {
		require.Zero(t, f.admin.Int(t, "select count(*) from %s.commits where setting = 'off'"))
	}
}

func missingTable(t *testing.T, f *fixture, s subject) {
	misconfigured(t, f, s, "alter table %s."+s.table+" rename to moved", "alter table %s.moved rename to "+s.table,
		`migrations\.Apply|ackafter migrate`)
}

func missingPrivilege(t *testing.T, f *fixture, s subject) {
	what := s.privilege + " on %s." + s.table
	misconfigured(t, f, s, "revoke "+what+" from %s, public", "grant "+what+" to %s", "grant")
}

// misconfigured requires that a fault that only an operator can repair stops a new instance with
// the remedy, is reported by a running one, and needs no restart after the repair.
func misconfigured(t *testing.T, f *fixture, s subject, faultSQL, repairSQL, remedy string) {
	in := open(f, s, "before", "during")
	f.start(in)
	f.requireSuccess(in, "before")
	f.exec(faultSQL)

	err := f.requireFailure(waitFor, in, "during", `(table |\.)`+s.table+"|"+remedy)
	if s.ownPool {
		require.ErrorIs(t, err, consumer.ErrPossibleOutage, "a plain ErrOutage from a handler would pause all messages")
	}
	require.False(t, in.done("during"))

	switch starting := s.open(f); {
	case starting.service != nil:
		require.Regexp(t, remedy, starting.service.Run(f.context(waitFor)))
	case starting.check != nil:
		require.Regexp(t, remedy, starting.check(f.context(waitFor)))
	default:
		_ = f.requireFailure(waitFor, starting, "during", remedy)
	}

	f.exec(repairSQL)
	f.requireSuccess(in, "during")
	f.requireNoneSetAside()
}

// While the application holds every connection, the package names that cause. Then it recovers.
func poolExhausted(t *testing.T, f *fixture, s subject) {
	f.databaseTimeout = shortTimeout
	in := open(f, s, "before", "during")
	f.start(in)
	f.requireEventualSuccess(in, "before")
	release := f.holdPool()
	if s.ownPool {
		f.requireSuccess(in, "during")
		return
	}
	_ = f.requireFailure(4*shortTimeout, in, "during", "pool_max_conns|connections of the pool")
	require.False(t, in.done("during"))
	release()
	f.requireEventualSuccess(in, "during")
	f.requireNoneSetAside()
}

// callbacksUseThePool submits more work than the pool has connections. The callbacks block until
// all have started, or long enough for the library to start as many as it allows. Then they query
// the pool.
func callbacksUseThePool(t *testing.T, f *fixture, all ...subject) {
	f.databaseTimeout = waitFor // includes the wait for all the other work
	var entered atomic.Int32
	saturated, proceed := context.WithCancel(t.Context())
	defer proceed()
	f.callback = func(ctx context.Context, _ string) error {
		switch int(entered.Add(1)) {
		case 1:
			time.AfterFunc(2*shortTimeout, proceed)
		case 2 * poolSize * len(all):
			proceed()
		}
		<-saturated.Done()
		ctx, cancel := context.WithTimeout(ctx, waitFor/3)
		defer cancel()
		err := f.pool.Ping(ctx)
		assert.NoError(t, err, "the library holds every connection")
		return err
	}
	work := map[string]instance{}
	for i, s := range all {
		ids := []string{fmt.Sprint(i)}
		for s.userCode && len(ids) < 2*poolSize {
			ids = append(ids, fmt.Sprint(i, "-", len(ids)))
		}
		in := open(f, s, ids...)
		f.start(in)
		for _, id := range ids {
			work[id] = in
		}
	}
	var calls sync.WaitGroup
	for id, in := range work {
		calls.Go(func() { assert.NoError(t, f.submit(waitFor, in, id), id) })
	}
	calls.Wait()
	for id, in := range work {
		f.awaitEffect(in, id)
	}
	f.requireNoneSetAside()
}

// A service reports a stuck callback and can still be stopped. A stuck call blocks only itself,
// and its result agrees with what was committed.
func callbackIgnoresContext(t *testing.T, f *fixture, s subject) {
	stuck := make(chan context.Context, 1)
	blocked, unblock := context.WithCancel(context.Background())
	defer unblock()
	f.callbackTimeout = shortTimeout
	f.callback = func(ctx context.Context, id string) error {
		if id == "stuck" {
			select {
			case stuck <- ctx:
			default:
			}
			<-blocked.Done()
		}
		return nil
	}
	in := open(f, s, "stuck", "other")
	stop := f.start(in)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- in.submit(ctx, "stuck") }()
	callbackCtx := receive(t, stuck)

	if in.service != nil {
		require.Eventually(t, func() bool { return !in.service.Health().OK() }, waitFor, tick, "it reports that it is healthy")
		require.Error(t, stop())
		require.False(t, in.done("stuck"))
		return
	}
	f.requireEventualSuccess(in, "other")
	cancel()
	receive(t, callbackCtx.Done())
	unblock()
	err := receive(t, result)
	require.Equal(t, in.done("stuck"), err == nil, "result: %v", err)
}

func receive[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(waitFor):
		t.Fatal("timed out")
	}
	return v
}

func nilConfigValues(t *testing.T, f *fixture, s subject) {
	require.NotPanics(t, func() {
		for name, err := range s.invalid(f.pool) {
			assert.Regexp(t, name+`.*\bnil\b`, err)
		}
	})
}

// Guarantee: D6.
func TestAllPackagesShareOneDefaultPool(t *testing.T) {
	t.Parallel()
	// The work of migrations drops a column that steps is using.
	all := slices.DeleteFunc(slices.Clone(subjects), func(s subject) bool { return s.name == "migrations" })
	callbacksUseThePool(t, newFixture(t), all...)
}

// Handlers that hold all of the library's share of the pool each make an idempotent call, which
// runs a step, which queries the pool. No context links them, as with a request over HTTP.
func TestNestedCallsDoNotDeadlock(t *testing.T) {
	t.Parallel()
	const handlers = poolSize - 1
	f := newFixture(t)
	f.databaseTimeout = waitFor // the nested calls take turns on one connection
	messages, requests, charges := openInbox(f), openIdempotency(f), openSteps(f)
	var entered atomic.Int32
	ctx := f.context(waitFor)
	saturated, proceed := context.WithCancel(ctx)
	defer proceed()
	f.callback = func(_ context.Context, id string) error {
		switch kind, n, _ := strings.Cut(id, "-"); kind {
		case "message":
			if entered.Add(1) == handlers {
				proceed()
			}
			<-saturated.Done()
			return requests.submit(ctx, "request-"+n)
		case "request":
			return charges.submit(ctx, "charge-"+n)
		}
		return f.pool.Ping(ctx)
	}
	f.start(messages)
	for n := range 2 * handlers {
		require.NoError(t, messages.submit(ctx, fmt.Sprint("message-", n)))
	}
	for n := range 2 * handlers {
		f.awaitEffect(charges, fmt.Sprint("charge-", n))
		f.awaitEffect(messages, fmt.Sprint("message-", n))
	}
	f.requireNoneSetAside()
}

func TestEveryPackageThatUsesAPoolHasARow(t *testing.T) {
	t.Parallel()
	const module = "github.com/ackafter/ackafter/"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-C", "../..", "-f",
		`{{if ne .Name "main"}}{{range .Imports}}{{if eq . "github.com/jackc/pgx/v5/pgxpool"}}{{$.ImportPath}}{{end}}{{end}}{{end}}`, "./...").Output()
	require.NoError(t, err)
	require.Contains(t, string(out), module+"inbox")
	for path := range strings.FieldsSeq(string(out)) {
		if strings.Contains(path, "/internal/") || strings.HasSuffix(path, "test") { // test kits create their own pools
			continue
		}
		if path+"/" == module { // the app only connects the others
			continue
		}
		assert.True(t, slices.ContainsFunc(subjects, func(s subject) bool { return module+strings.Fields(s.name)[0] == path }), path)
	}
}
