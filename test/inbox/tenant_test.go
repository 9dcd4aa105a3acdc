package inbox_test

import (
	"context"
	"crypto/rand"
	stdsql "database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// Each tenant's table has a column of that schema's own enum, so no prepared statement fits both.
func TestSchemaPerTenant(t *testing.T) {
	const (
		selectTenant = "select set_config('search_path', $1, true)"
		insert       = "insert into orders values ($1, $2)"
	)
	for name, handle := range map[string]func(ctx context.Context, tx pgx.Tx, schema, id string) error{
		"SET and QueryRow": func(ctx context.Context, tx pgx.Tx, schema, id string) error {
			_, _ = tx.Exec(ctx, "SET LOCAL SEARCH_PATH = "+schema)
			return tx.QueryRow(ctx, insert+" returning *", id, "paid").Scan(nil, nil)
		},
		"the setting as an argument, and a batch": func(ctx context.Context, tx pgx.Tx, schema, id string) error {
			_, _ = tx.Exec(ctx, "select set_config($1, $2, true)", "search_path", schema)
			var b pgx.Batch
			b.Queue(insert, id, "paid")
			return tx.SendBatch(ctx, &b).Close()
		},
		"Queue": func(_ context.Context, tx pgx.Tx, schema, id string) error {
			_ = inbox.Queue(tx, selectTenant, schema)
			return inbox.QueueOne(tx, insert, id, "paid")
		},
		"database/sql": func(ctx context.Context, tx pgx.Tx, schema, id string) error {
			return inbox.WithSQL(ctx, tx, func(tx *stdsql.Tx) error {
				_, _ = tx.ExecContext(ctx, selectTenant, schema)
				_, err := tx.ExecContext(ctx, insert, id, "paid")
				return err
			})
		},
		"a named statement": func(ctx context.Context, tx pgx.Tx, schema, id string) error {
			_, _ = tx.Exec(ctx, selectTenant, schema)
			_, _ = tx.Prepare(ctx, "insert order", "insert into orders values ($1::text)")
			_, err := tx.Exec(ctx, "insert order", id)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRunnerFixture(t)
			for tenant := range 2 {
				schema := fmt.Sprint(b.Schema, "_", tenant)
				b.MustExec(t, fmt.Sprintf("create schema %[1]s; create type %[1]s.state as enum ('paid'); create table %[1]s.orders (id text, state %[1]s.state)", schema))
				t.Cleanup(func() { b.MustExec(t, "drop schema "+schema+" cascade") })
			}
			b.cfg.Workers = 2
			b.cfg.MaxBatch = 4
			b.cfg.Attempts = 1
			b.cfg.RetryLater = []time.Duration{}
			b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				return handle(ctx, tx, fmt.Sprint(b.Schema, "_", m.ID[len(m.ID)-1]%2), m.ID)
			})
			b.start()
			b.publish(numbered(40)...)

			b.requireAside(0)
			require.Equal(t, 20, b.Int(t, "select count(*) from %s_0.orders"))
			require.Equal(t, 20, b.Int(t, "select count(*) from %s_1.orders"))
		})
	}
}

// Tenant 0 stores a number with a fraction, which the statement of the others would round.
func TestTenantsShareStatementsWithTheSameTypes(t *testing.T) {
	b := newRunnerFixture(t)
	const tenants = 5
	schemaOf := func(tenant int) string { return fmt.Sprint(b.Schema, "_", tenant) }
	for tenant := range tenants {
		b.MustExec(t, fmt.Sprintf("create schema %[1]s; create table %[1]s.fees (amount numeric)", schemaOf(tenant)))
		t.Cleanup(func() { b.MustExec(t, "drop schema "+schemaOf(tenant)+" cascade") })
		if tenant > 0 {
			b.MustExec(t, "alter table "+schemaOf(tenant)+".fees alter amount type real")
		}
	}
	pool := b.Pool.Config()
	pool.MaxConns = 1
	in := b.inboxOn(pool, inbox.Config{})
	charge := func(tenant int) (prepared int, err error) {
		_, err = in.Process(t.Context(), "billing", []*consumer.Message{{ID: rand.Text()}}, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
			_, _ = tx.Exec(ctx, "select set_config('search_path', $1, true)", schemaOf(tenant))
			if _, err := tx.Exec(ctx, "insert into fees values ($1) returning amount", 1234567.89); err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, "insert into fees values ($1)", 1234567.89); err != nil {
				return err
			}
			return tx.QueryRow(ctx, "select count(*) from pg_prepared_statements where statement like '%into' || ' fees%'").Scan(&prepared)
		})
		return prepared, err
	}
	for tenant := tenants - 1; tenant > 0; tenant-- {
		prepared, err := charge(tenant)
		require.NoError(t, err)
		require.Equal(t, 2, prepared)
	}
	_, err := charge(0)
	require.NoError(t, err)
	require.Equal(t, 2, b.Int(t, "select count(*) from %s_0.fees where amount = 1234567.89"))

	b.MustExec(t, "alter table %s_1.fees alter amount type numeric")
	_, err = charge(1)
	require.ErrorIs(t, err, consumer.ErrContention, "a migration costs no attempt")
	for _, tenant := range []int{1, 2, 1} {
		_, err = charge(tenant)
		require.NoError(t, err)
	}
	require.Equal(t, 4, b.Int(t, "select count(*) from %s_1.fees where amount = 1234567.89"))
}
