package checkpoint

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// replaceableStore has no checkpoints, and reports the server and the error that a test sets.
type replaceableStore struct {
	Store
	replaced, unavailable atomic.Bool
}

func (s *replaceableStore) Load(context.Context, []Partition) (string, map[Partition]Record, error) {
	switch {
	case s.unavailable.Load():
		return "", nil, errors.New("connection refused")
	case s.replaced.Load():
		return "standby", nil, nil
	}
	return "primary", nil, nil
}

func TestIdleKeeperDetectsAnotherServer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before func(*Keeper, *replaceableStore)
		within time.Duration
	}{
		"by its slow poll": {func(*Keeper, *replaceableStore) {}, 15 * time.Second},
		"after a claim":    {func(k *Keeper, s *replaceableStore) { k.ServerFor(s) }, time.Second},
		"after an outage": {func(_ *Keeper, s *replaceableStore) {
			s.unavailable.Store(true)
			time.Sleep(20 * time.Second)
			s.unavailable.Store(false)
		}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				store := &replaceableStore{}
				g := &Guard{Store: store, Logger: slog.New(slog.DiscardHandler)}
				changed, err := g.runOn(t.Context(), "primary", func(ctx context.Context) error {
					time.Sleep(10*time.Minute + 1500*time.Millisecond)
					c.before(FromContext(ctx), store)
					store.replaced.Store(true)
					began := time.Now()
					<-ctx.Done()
					assert.LessOrEqual(t, time.Since(began), c.within)
					return nil
				})
				require.NoError(t, err)
				require.True(t, changed)
			})
		})
	}
}
