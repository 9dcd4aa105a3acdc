package inbox_test

import (
	"context"
	stdsql "database/sql"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

// Guarantee: C7.
func TestStaleVersionsAreSkippedAndCounted(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, "create table %s.applied (n serial, version int)")
	ms := runtest.Messages(61) // the last has no version
	for i, n := range rand.New(rand.NewPCG(1, 2)).Perm(60) {
		ms[i].Body = fmt.Appendf(nil, `{"Version": %d}`, n+1)
	}
	update := func(ctx context.Context, tx *stdsql.Tx, e struct{ Version int64 }) error {
		if stale, err := inbox.StaleSQL(ctx, tx, inbox.Version{Entity: "order/1", Number: e.Version}); stale || err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, b.SQL("insert into %s.applied (version) values ($1)"), e.Version)
		return err
	}
	runtest.Drain(t, consumer.Config[pgx.Tx]{Inbox: b.Inbox, Workers: 3, MaxBatch: 4, Handler: inbox.SQL(consumer.JSON(update).Handle)}, ms...)
	require.Zero(t, b.Int(t, "select count(*) from %s.applied a, %s.applied b where a.n < b.n and a.version > b.version"))
	require.Equal(t, 60, b.Int(t, "select max(version) from %s.applied"))
	require.Equal(t, 60, b.Int(t, "select skipped + (select count(*) from %s.applied) from %s.entity_versions where subscriber_id = $1", subscriber))
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages where reason = 'permanent' and error ~ 'version .* is missing'"))
}

func TestStaleFollowsItsTransaction(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for _, c := range []struct {
		subscriber, entity string
		number             int64
		stale              bool
		result             error
		cause              string
	}{
		{subscriber: "a", entity: "x", number: 9, result: errHandler, cause: errHandler.Error()},
		{subscriber: "a", entity: "x", number: 5},
		{subscriber: "a", entity: "x", number: 5},
		{subscriber: "a", entity: "x", number: 4, stale: true},
		{subscriber: "a", entity: "y", number: 4},
		{subscriber: "b", entity: "x", number: 4},
		{subscriber: "a", entity: "x", number: time.Time{}.UnixMicro(), cause: "is missing"},
		{subscriber: "a", number: 1, cause: "entity is missing"},
		{subscriber: "a", entity: "\x00", number: 1, cause: "without NUL"},
		{entity: "x", number: 1, cause: "Subscriber is required"},
	} {
		var stale bool
		err := pgx.BeginFunc(b.ctx, b.Pool, func(tx pgx.Tx) (err error) {
			if stale, err = inbox.Stale(b.ctx, tx, inbox.Version{Subscriber: c.subscriber, Entity: c.entity, Number: c.number, Schema: b.Schema}); err != nil {
				return err
			}
			return c.result
		})
		require.Equal(t, c.stale, stale, c)
		if c.cause == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.cause)
		}
	}
}
