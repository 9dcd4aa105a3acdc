package steps_test

import (
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/steps"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

type call = func(context.Context, string) (string, error)

// order is a scope with the step "charge". It records the calls to the provider.
type order struct {
	*require.Assertions
	t     *testing.T
	db    *pgtest.DB
	id    string
	store *steps.Store
	scope steps.Scope
	log   strings.Builder

	mu             sync.Mutex
	calls, refunds []string // idempotency keys
}

func newStore(t *testing.T, db *pgtest.DB, log io.Writer) *steps.Store {
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, DatabaseTimeout: 30 * time.Second,
		Logger: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	t.Cleanup(store.Close)
	return store
}

// orders returns a function that runs a subtest with an order of its own.
func orders(t *testing.T) func(name string, test func(o *order)) {
	t.Parallel()
	db := pgtest.New(t)
	return func(name string, test func(o *order)) {
		t.Run(name, func(t *testing.T) {
			o := &order{Assertions: require.New(t), t: t, db: db, id: rand.Text()}
			o.store = newStore(t, db, &o.log)
			o.scope = o.store.Of("billing", o.id)
			test(o)
		})
	}
}

func charges(context.Context, string) (string, error)       { return "ch_1", nil }
func losesResponse(context.Context, string) (string, error) { return "", io.ErrUnexpectedEOF }

func fails(err error) call {
	return func(context.Context, string) (string, error) { return "", err }
}

func finds(found bool) steps.Option {
	return steps.Lookup(func(context.Context, string) (string, bool, error) { return "ch_1", found, nil })
}

// elsewhere returns the order's scope as another process has it.
func (o *order) elsewhere() steps.Scope {
	return newStore(o.t, o.db, io.Discard).Of("billing", o.id)
}

func (o *order) do(f call, options ...steps.Option) error {
	return o.doIn(o.t.Context(), o.scope, f, options...)
}

func (o *order) doElsewhere(f call, options ...steps.Option) error {
	return o.doIn(o.t.Context(), o.elsewhere(), f, options...)
}

func (o *order) doIn(ctx context.Context, scope steps.Scope, f call, options ...steps.Option) error {
	id, err := steps.Do(ctx, scope, "charge", func(ctx context.Context, key string) (string, error) {
		o.mu.Lock()
		o.calls = append(o.calls, key)
		o.mu.Unlock()
		return f(ctx, key)
	}, options...)
	if err == nil {
		o.Equal("ch_1", id)
	}
	return err
}

func (o *order) undo(outcome error, options ...steps.Option) error {
	return o.undoIn(o.t.Context(), o.scope, outcome, options...)
}

func (o *order) undoIn(ctx context.Context, scope steps.Scope, outcome error, options ...steps.Option) error {
	return steps.Undo(ctx, scope, "charge", func(_ context.Context, key, id string) error {
		o.Equal("ch_1", id)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.refunds = append(o.refunds, key)
		return outcome
	}, options...)
}

func (o *order) resolve(result string) error {
	return steps.Resolve(o.t.Context(), o.scope, "charge", []byte(result))
}

// advance simulates the passage of d.
func (o *order) advance(d time.Duration) {
	o.db.MustExec(o.t, `update %s.steps set started_at = started_at - $2::interval, busy_until = busy_until - $2 where scope_id = $1`, o.id, d)
}

func (o *order) requireState(state string, calls, refunds int) {
	o.t.Helper()
	var got string
	var expires bool
	o.NoError(o.db.QueryRow(o.t.Context(), o.db.SQL(`select state::text, expires_at is not null from %s.steps where scope_id = $1 and step = 'charge'`), o.id).
		Scan(&got, &expires))
	o.Equal(state, got)
	o.Equal(state != "started" && state != "undoing", expires, "only a finished step expires")
	o.Len(o.calls, calls)
	o.Len(o.refunds, refunds)
}
