package consumertest_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/steps"
)

// workAndCommit calls Work in a new transaction.
func workAndCommit(ctx context.Context, t testing.TB, db *pgtest.DB, handler consumer.HandlerFunc[pgx.Tx], m *consumer.Message) {
	t.Helper()
	require.NoError(t, pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return consumertest.Work(ctx, t, tx, handler, m) }))
}

// repetition is a test with the name of an earlier one, as under go test -count.
type repetition struct{ testing.TB }

func (repetition) Name() string { return "TestRepeated" }

func TestWorkCallsAStepOncePerMessageAndTest(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema})
	require.NoError(t, err)
	defer store.Close()
	first, second := &consumer.Message{}, &consumer.Message{}
	for range 2 {
		t.Run("repetition", func(t *testing.T) {
			var called []int
			for i, m := range []*consumer.Message{first, second, first, {ID: "a"}, {ID: "b"}, {ID: "a"}} {
				workAndCommit(t.Context(), repetition{t}, db, func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
					_, err := steps.Do(ctx, store.FromContext(ctx), "ship", func(context.Context, string) (int, error) {
						called = append(called, i)
						return i, nil
					})
					return err
				}, m)
			}
			require.Equal(t, []int{0, 1, 3, 4}, called)
		})
	}
}

func TestWorkComparesVersionsWithinATest(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	isStale := func(t *testing.T, number int64) (stale bool) {
		workAndCommit(t.Context(), t, db, func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) (err error) {
			stale, err = inbox.Stale(ctx, tx, inbox.Version{Schema: db.Schema, Entity: "price", Number: number})
			return err
		}, &consumer.Message{})
		return stale
	}
	require.False(t, isStale(t, 7))
	require.True(t, isStale(t, 3))
	t.Run("another test", func(t *testing.T) { require.False(t, isStale(t, 3)) })
}

func TestWorkKeepsTheOperationOfItsContext(t *testing.T) {
	t.Parallel()
	given := operation.WithMessage(t.Context(), &consumer.Message{ID: "cause"})
	var seen string
	workAndCommit(given, t, pgtest.New(t), func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
		seen = operation.ID(ctx)
		return nil
	}, &consumer.Message{})
	require.Equal(t, operation.ID(given), seen)
}

type mockTx struct{ pgx.Tx }

func (mockTx) Conn() *pgx.Conn { return nil }

func TestWorkExplainsWhyItCannotUseAMock(t *testing.T) {
	t.Parallel()
	handler := consumer.JSON(func(context.Context, pgx.Tx, int) error { return nil })
	said := failure(t, func(t testing.TB) { _ = consumertest.Work(t.Context(), t, mockTx{}, handler, &consumer.Message{}) })
	require.Contains(t, said, "pass your mock to the handler's Handle method")
}
