package steps_test

import (
	"context"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

func returns[T any](o *order, name string, result T) error {
	_, err := steps.Do(o.t.Context(), o.scope, name, func(context.Context, string) (T, error) { return result, nil })
	return err
}

// refusesHidden checks v as an input and as a result.
func refusesHidden[T any](o *order, name string, v T) {
	for _, err := range []error{o.do(charges, steps.Input(v)), returns(o, name, v)} {
		o.True(consumer.IsPermanent(err), "%s: %v", name, err)
		o.ErrorContains(err, "give the embedded field a name", name)
	}
}

// Guarantee: S21.
func TestEmbeddedTypeCannotHideFields(t *testing.T) {
	type (
		receipt struct {
			time.Time
			Cents int
		}
		invoice struct {
			time.Time
			Lines []string
		}
		amount struct {
			*big.Int
			Currency string
		}
		stamp   struct{ time.Time }
		stamped struct {
			stamp
			Paid bool
		}
	)
	orders(t)("in an input or a result", func(o *order) {
		now := time.Now()
		refusesHidden(o, "number", receipt{now, 250})
		refusesHidden(o, "list", &invoice{now, []string{"tea"}})
		refusesHidden(o, "pointer", amount{big.NewInt(250), "EUR"})
		refusesHidden(o, "unexported", stamped{stamp{now}, true})
		refusesHidden(o, "nested", []struct{ Receipt receipt }{{receipt{now, 250}}})
		o.NoError(returns(o, "only a time", stamp{now}))
		o.NoError(returns(o, "a zone", struct {
			time.Time
			Zone *time.Location
		}{now, time.UTC}))
		o.NoError(o.do(charges, steps.Input(struct{ *big.Int }{big.NewInt(250)})))
	})
}

// Guarantee: S21.
func TestLargeResultGetsMoreTime(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create function %s.slow_link() returns trigger language plpgsql as 'begin perform pg_sleep(3); return new; end';
		create trigger slow_link before update on %s.steps for each row when (new.result is not null) execute function %s.slow_link()`)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, DatabaseTimeout: 3 * time.Second})
	require.NoError(t, err)
	defer store.Close()

	document, calls := strings.Repeat("page", 3<<20), 0
	for range 2 {
		got, err := steps.Do(t.Context(), store.Of("reports", "7"), "render", func(context.Context, string) (string, error) {
			calls++
			return document, nil
		})
		require.NoError(t, err)
		require.True(t, got == document, "the result has %d bytes", len(got))
	}
	require.Equal(t, 1, calls)
}

func TestTimeoutOfACallNamesItsSetting(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, CallTimeout: time.Second, DatabaseTimeout: time.Minute})
	require.NoError(t, err)
	defer store.Close()
	require.NoError(t, store.Check(t.Context()))

	hangs := func(ctx context.Context, _ string) (string, error) {
		<-ctx.Done()
		return "", ctx.Err()
	}
	_, err = steps.Do(t.Context(), store.Of("reports", "7"), "hangs", hangs)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "steps.Config.CallTimeout (1s)")

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = steps.Do(ctx, store.Of("reports", "8"), "hangs", hangs)
	require.NotContains(t, err.Error(), "CallTimeout", "the caller's own deadline was first")
}
