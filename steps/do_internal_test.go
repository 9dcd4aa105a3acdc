package steps

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The earlier call may still arrive, so only a key that the provider remembers allows a second one.
func TestKeyAgesDuringALookup(t *testing.T) {
	t.Parallel()
	for lookupTakes, want := range map[time.Duration]error{time.Second: nil, 20 * time.Second: ErrInProgress} {
		synctest.Test(t, func(t *testing.T) {
			s := &step{keyLifetime: 100 * time.Second}
			s.cfg = &Config{CallTimeout: 30 * time.Second, SettleTime: time.Minute}
			s.lookup = func(context.Context, string) ([]byte, error) {
				time.Sleep(lookupTakes)
				return nil, nil
			}
			now := time.Now()
			r := &row{state: started, now: now, loadedAt: now, startedAt: now, busyUntil: now.Add(90 * time.Second)}
			require.ErrorIs(t, s.checkEarlierCall(t.Context(), r), want, "the lookup takes %v", lookupTakes)
		})
	}
}

// Guarantee: S21.
func TestResultHasALimit(t *testing.T) {
	t.Parallel()
	require.NoError(t, checkResultSize(500<<20))
	require.ErrorContains(t, checkResultSize(500<<20+1), "the limit is 500 MiB")
}
