package inbox_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// onCommit makes COMMIT run a PL/pgSQL statement for each new row of table.
func (b *fixture) onCommit(table, statement string) {
	b.t.Helper()
	b.MustExec(b.t, "create function %s.on_commit() returns trigger language plpgsql as $$ begin "+statement+"; return null; end $$")
	b.MustExec(b.t, "create constraint trigger on_commit after insert on %s."+table+
		" initially deferred for each row execute function %s.on_commit()")
}

// Guarantee: I1.
func TestTransientErrorOfTheCommitIsReturned(t *testing.T) {
	t.Parallel()
	for name, code := range map[string]string{"serialization failure": "40001", "timeout": pgerr.TransactionTimeout} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t, inbox.Config{})
			b.onCommit("effects", "raise sqlstate '"+code+"'")
			_, err := b.process(b.record, sample("m1"))
			require.ErrorContains(t, err, code)
			b.requireEffects(0)
		})
	}
}

// Guarantee: I1.
func TestCommitThatIsLostInTransitIsAnError(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	proxy, url := faultproxy.InFrontOf(t, pgtest.URL(t))
	session := b.inboxThrough(url).Session(subscriber)
	defer session.Close(b.ctx)
	// A connection's first commit follows a check of the layout, which would get the error instead.
	_, err := session.Process(b.ctx, []*consumer.Message{sample("first")}, b.record, nil, unordered)
	require.NoError(t, err)
	_, err = session.Process(b.ctx, []*consumer.Message{sample("lost")}, b.do(func(context.Context, pgx.Tx) error {
		proxy.Cut()
		return nil
	}), nil, unordered)
	require.ErrorIs(t, err, consumer.ErrOutcomeUnknown)
	b.requireEffects(1)
}

// Guarantee: I4.
func TestBatchIsNotCommittedIfATriggerDropsItsFailures(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.keepsRows("insert")
	_, err := b.process(func(_ context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		for _, m := range fresh {
			own := txguard.ControlOf(tx).For(m)
			require.True(t, txguard.ControlOf(own).SetAside(failure(m, time.Hour)))
		}
		return nil
	}, numbered(2)...)
	require.ErrorIs(t, err, consumer.ErrRefused)
	require.Zero(t, b.Processed(t))
}
