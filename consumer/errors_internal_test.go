package consumer

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTimestampIsNoDelay(t *testing.T) {
	t.Parallel()
	const week, unixTime = 7 * 24 * time.Hour, 1_800_000_000 * time.Second
	cause := errors.New("429")
	for name, mark := range map[string]func(time.Duration) error{
		"RetryAfter": func(d time.Duration) error { return RetryAfter(d, cause) },
		"Postpone":   func(d time.Duration) error { return Postpone(d, 0, cause) },
		"TooEarly":   func(d time.Duration) error { return TooEarly(d, 0, cause) },
	} {
		for given, want := range map[time.Duration]time.Duration{6 * week: 6 * week, 520 * week: 520 * week, 523 * week: time.Minute, unixTime: time.Minute} {
			err := mark(given)
			require.ErrorIs(t, err, cause)
			require.Equal(t, want, delayOf(err), "%s(%v)", name, given)
		}
		require.ErrorContains(t, mark(unixTime), "instead of 57 years", name)
	}
}

func delayOf(err error) time.Duration {
	if postponed, ok := errors.AsType[*postponedError](err); ok {
		return postponed.after
	}
	retried, _ := errors.AsType[*retryAfterError](err)
	return retried.after
}
