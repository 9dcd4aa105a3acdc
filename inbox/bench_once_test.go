package inbox_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/runtest"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

// BenchmarkCompareOnce runs transactions that claim a message and update an account. The hand-written
// insert stores no hash.
func BenchmarkCompareOnce(b *testing.B) {
	const rounds, perTurn = 50, 100
	h := newByHand(b)
	ctx := b.Context()
	body := make([]byte, 200)
	n := 0
	contender := func(name string, claim func(tx pgx.Tx, id string) error) turns.Contender {
		return turns.Contender{Name: name, Turn: func() float64 {
			began := time.Now()
			for range perTurn {
				n++
				require.NoError(b, pgx.BeginFunc(ctx, h.Pool, func(tx pgx.Tx) error {
					if err := claim(tx, strconv.Itoa(n)); err != nil {
						return err
					}
					_, err := tx.Exec(ctx, h.update, n%1000, 1)
					return err
				}))
			}
			return perTurn / time.Since(began).Seconds()
		}}
	}
	turns.Compare(b, rounds,
		contender("by-hand", func(tx pgx.Tx, id string) error {
			_, err := tx.Exec(ctx, h.insert, subscriber, id)
			return err
		}),
		contender("Once", func(tx pgx.Tx, id string) error {
			_, err := inbox.Once(ctx, tx, inbox.Delivery{Subscriber: subscriber, ID: id, Body: body, Schema: h.Schema})
			return err
		}))
	require.Equal(b, n, h.Processed(b))
}

// BenchmarkCompareQueueOne measures the cost of checking the row count.
func BenchmarkCompareQueueOne(b *testing.B) {
	for _, size := range []int{1, 100} {
		b.Run("batch="+strconv.Itoa(size), func(b *testing.B) {
			r, account := newByRunner(b), 0
			variant := func(name string, queue func(pgx.Tx, string, ...any) error) runtest.Variant {
				return runtest.Variant{Name: name, Config: consumer.Config[pgx.Tx]{Inbox: r.in, MaxBatch: size,
					Handler: consumer.HandlerFunc[pgx.Tx](func(_ context.Context, tx pgx.Tx, _ *consumer.Message) error {
						account++
						return queue(tx, r.update, account%1000, 1)
					})}}
			}
			runtest.Compare(b, func() []*consumer.Message { return runtest.Messages(1000 + 50*size) },
				variant("Queue", inbox.Queue), variant("QueueOne", inbox.QueueOne))
		})
	}
}
