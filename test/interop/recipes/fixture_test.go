package recipes

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/migrations"
)

// fixture is a database of its own, because the recipes name the default schema.
type fixture struct {
	t   *testing.T
	url string
	db  pgtest.DB
}

func newFixture(t *testing.T) fixture {
	url := exampletest.Database(t, pgtest.URL(t))
	pool, err := pgxpool.New(t.Context(), url)
	require.NoError(t, err)
	f := fixture{t: t, url: url, db: pgtest.DB{Pool: pool}}
	t.Cleanup(f.db.Close)
	require.NoError(t, migrations.Apply(t.Context(), f.db.Pool, migrations.Config{}))
	f.exec(`create table effects (n serial, name text)`)
	return f
}

func (f fixture) open() *ackafter.App {
	app, err := ackafter.Open(f.t.Context(), ackafter.Config{DatabaseURL: f.url, Keep: 24 * time.Hour, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(f.t, err)
	f.t.Cleanup(app.Close)
	return app
}

// start runs replicas with the parts that register adds, until stop is called or the test ends.
func (f fixture) start(replicas int, register func(*ackafter.App)) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	for range replicas {
		app := f.open()
		f.t.Cleanup(stop)
		register(app)
		running.Go(func() {
			defer app.Close()
			assert.NoError(f.t, app.Run(ctx))
		})
	}
	return stop
}

func (f fixture) exec(sql string) {
	_, err := f.db.Pool.Exec(f.t.Context(), sql)
	require.NoError(f.t, err)
}

func (f fixture) inTx(do func(context.Context, pgx.Tx) error) {
	require.NoError(f.t, pgx.BeginFunc(f.t.Context(), f.db.Pool, func(tx pgx.Tx) error { return do(f.t.Context(), tx) }))
}

func (f fixture) strings(sql string) []string {
	rows, _ := f.db.Pool.Query(f.t.Context(), sql)
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(f.t, err)
	return values
}

func record(ctx context.Context, tx pgx.Tx, name string) error {
	_, err := tx.Exec(ctx, `insert into effects (name) values ($1)`, name)
	return err
}

// effects returns what the handlers have committed with record, in order.
func (f fixture) effects() []string { return f.strings(`select name from effects order by n`) }

// drain waits until no event or webhook is due.
func (f fixture) drain() {
	poll.Equal(f.t, "the number of due events and webhooks", 0, func() int {
		return f.db.Int(f.t, `select (select count(*) from ackafter.outbox) + (select count(*) from ackafter.webhook_deliveries)
			+ (select count(*) from ackafter.outbox_scheduled where not_before <= now())`)
	})
}

func (f fixture) requireNoFailure() {
	require.Empty(f.t, f.strings(`select error from ackafter.failed_messages`))
}
