package nats

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
)

func FuzzMatches(f *testing.F) {
	for _, pattern := range []string{"a", "a.*", "a.>", "*.b.*", ">"} {
		for _, subject := range []string{"a", "a.b", "a.b.c", "ab", "b.b"} {
			f.Add(pattern, subject)
		}
	}
	f.Fuzz(func(t *testing.T, pattern, subject string) {
		got := matches(pattern, subject)

		if server.IsValidSubject(pattern) && checkSubject(subject) == nil {
			assert.Equal(t, server.SubjectMatchesFilter(subject, pattern), got)
		}
	})
}

func TestTakeoverTimeout(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for _, c := range []struct {
		isOrdered          bool
		lease, drain, want time.Duration
	}{
		{true, 480 * s, 12 * s, 497 * s},
		{false, 480 * s, 12 * s, 17 * s},
		{false, 480 * s, 600 * s, 35 * s},
		{false, 30 * s, 12 * s, 35 * s},
		{false, 10 * s, 12 * s, 27 * s},
	} {
		assert.Equal(t, c.want, takeoverTimeout(c.lease, c.drain, c.isOrdered), "%+v", c)
	}
}

func TestOldServerMayIgnorePinning(t *testing.T) {
	t.Parallel()
	shared := jetstream.ConsumerConfig{}
	pinned := jetstream.ConsumerConfig{PriorityPolicy: jetstream.PriorityPolicyPinned}
	assert.True(t, mayIgnorePinning("2.10.29", nil, shared, true))
	assert.True(t, mayIgnorePinning("2.14.5", &pinned, shared, false), "an old server behind a new leaf node")
	assert.False(t, mayIgnorePinning("2.10.29", nil, shared, false), "no order to keep")
	assert.False(t, mayIgnorePinning("2.10.29", &shared, shared, true), "declared without pinning")
	assert.False(t, mayIgnorePinning("2.10.29", nil, pinned, true), "a new server behind an old leaf node")
	assert.False(t, mayIgnorePinning("2.11.0-RC.1", nil, shared, true))
}
