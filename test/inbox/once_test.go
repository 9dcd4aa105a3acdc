package inbox_test

import (
	"context"
	stdsql "database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

// once claims a message in a transaction of its own, and records an effect if it is new.
func (b *fixture) once(ctx context.Context, id string, body []byte) (v consumer.Verdict, err error) {
	err = pgx.BeginFunc(ctx, b.Pool, func(tx pgx.Tx) error {
		if v, err = inbox.Once(ctx, tx, inbox.Delivery{Subscriber: subscriber, ID: id, Body: body, Schema: b.Schema}); v != consumer.Processed {
			return err
		}
		return b.record(ctx, tx, []*consumer.Message{{ID: id}})
	})
	return v, err
}

func TestOnceSharesRecordsWithTheRunner(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	run := func(id, body string) {
		runtest.Drain(t, consumer.Config[pgx.Tx]{Subscriber: subscriber, Inbox: b.Inbox, Batch: consumer.BatchHandlerFunc[pgx.Tx](b.record)},
			&consumer.Message{ID: id, Body: []byte(body)})
	}
	db := stdlib.OpenDBFromPool(b.Pool)
	defer db.Close()
	run("runner", "a")
	for _, c := range []struct {
		id   string
		body []byte
		want consumer.Verdict
	}{
		{"runner", []byte("a"), consumer.Duplicate}, {"runner", []byte("b"), consumer.Mismatch},
		{"runner", []byte{}, consumer.Mismatch}, {"runner", nil, consumer.Duplicate},
		{"once", []byte("a"), consumer.Processed}, {"unhashed", nil, consumer.Processed},
	} {
		tx, err := db.BeginTx(b.ctx, nil)
		require.NoError(t, err)
		got, err := inbox.OnceSQL(b.ctx, tx, inbox.Delivery{Subscriber: subscriber, ID: c.id, Body: c.body, Schema: b.Schema})
		require.NoError(t, tx.Rollback()) // releases the claim
		var wantErr error
		if c.want == consumer.Mismatch {
			wantErr = consumer.ErrMismatch
		}
		require.Equal(t, wantErr, err, c)
		require.Equal(t, c.want, got, c)
		got, err = b.once(b.ctx, c.id, c.body)
		require.Equal(t, wantErr, err, c)
		require.Equal(t, c.want, got, c)
	}
	run("once", "a")
	run("unhashed", "a")
	b.requireEffects(3)
	run("once", "b")
	require.Equal(t, 1, b.Int(t, "select count(*) from %s.failed_messages where reason = 'mismatch'"))
}

// Guarantee: C1.
func TestOnceAdmitsOneOfConcurrentCopies(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 20 {
				_, err := b.once(b.ctx, fmt.Sprint(i), nil)
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	b.requireEffects(20)
}

func TestOnceRejectsBadInput(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	valid := inbox.Delivery{Subscriber: subscriber, ID: "m", Schema: b.Schema}
	rejects := func(tx pgx.Tx, d inbox.Delivery, cause string) {
		v, err := inbox.Once(b.ctx, tx, d)
		assert.ErrorContains(t, err, cause)
		assert.Zero(t, v)
	}
	for _, id := range []string{"", "\xff", "a\x00", strings.Repeat("x", 513)} {
		_, err := b.once(b.ctx, id, nil)
		require.ErrorIs(t, err, consumer.ErrNoID)
	}
	_, err := inbox.OnceSQL(b.ctx, (*stdsql.Tx)(nil), valid)
	require.ErrorContains(t, err, "tx is nil")
	rejects(nil, valid, "tx is nil")
	tx, err := b.Begin(b.ctx)
	require.NoError(t, err)
	rejects(tx, inbox.Delivery{ID: "m"}, "subscriber is required")
	rejects(tx, inbox.Delivery{Subscriber: subscriber, ID: "m", Schema: `it's \ absent`}, "migrations.Apply")
	rejects(tx, valid, "an earlier statement failed")
	require.NoError(t, tx.Rollback(b.ctx))
	rejects(tx, valid, "tx is closed")

	b.MustExec(t, `create function %s.skip() returns trigger language plpgsql as 'begin return null; end';
create trigger skip before insert on %s.processed_messages for each row execute function %s.skip()`)
	_, err = b.once(b.ctx, "m", nil)
	require.ErrorContains(t, err, "inserts nothing")
	b.requireEffects(0)
}
