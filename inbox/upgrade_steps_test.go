package inbox_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// These tests follow two steps under "From 0.12.0" in docs/earlier-releases.md.

func TestMessagesShareNoTimeWithoutBatches(t *testing.T) {
	b := newRunnerFixture(t)
	b.MustExec(t, "create table %s.builds (commit_sha text, started timestamptz primary key)")
	b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		_, err := tx.Exec(ctx, b.SQL("insert into %s.builds (commit_sha, started) values ($1, now()) on conflict do nothing"), m.ID)
		return err
	}
	b.cfg.MaxBatch = 1
	b.start()
	b.publish(numbered(8)...)
	require.Equal(t, 8, b.Int(t, "select count(*) from %s.builds"))
}

func TestDeferredTriggerOfADefinerIgnoresTheHandlersRole(t *testing.T) {
	b := newRunnerFixture(t)
	b.MustExec(t, `create table %s.payments (transaction_id text);
create table %s.fees as select 0 as cents;
alter table %s.fees enable row level security;
create function %s.charge_fee() returns trigger language plpgsql as 'begin update %s.fees set cents = cents + 30; return null; end';
create constraint trigger fee after insert on %s.payments initially deferred for each row execute function %s.charge_fee()`)
	b.PoolOfNewRole(t)
	b.handle = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if _, err := tx.Exec(ctx, b.SQL("set local role %s_role")); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, b.SQL("insert into %s.payments (transaction_id) values ($1)"), m.ID)
		return err
	}
	b.start()
	b.publish(message("before", "x"))
	require.Zero(t, b.Int(t, "select cents from %s.fees"), "the handler's role sees no row")

	b.MustExec(t, "alter function %s.charge_fee() security definer set search_path = %s, pg_temp")
	b.publish(message("after", "x"))
	require.Equal(t, 30, b.Int(t, "select cents from %s.fees"))
}
