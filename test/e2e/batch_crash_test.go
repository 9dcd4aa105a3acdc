package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Workers that handle batches are killed again and again, in handlers, commits and
// acknowledgements alike. Each message takes effect once, or is a dead letter.
func TestBatchesKilled(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	dead := newQueue(t, fx.q.url)
	messages, kills := testmain.Size(3000, 12_000), testmain.Size(3, 10)
	all := ids("m", messages)
	fx.q.send(all...)
	failing := slices.DeleteFunc(slices.Clone(all), func(id string) bool { return !strings.HasSuffix(id, "77") })
	spec := childSpec{MaxBatch: 64, Workers: 4, CrashLimit: 1000, FailSuffix: "77", DeadQueue: dead.name}
	children := []*child{fx.startChild(spec), fx.startChild(spec)}
	for i := range kills {
		goal := (i + 1) * messages / (kills + 2)
		poll.Until(t, "progress", func() bool { return fx.db.Processed(t) >= goal })
		children[i%2].Kill()
		children[i%2] = fx.startChild(spec)
	}
	settled := messages - len(failing)
	poll.Until(t, "every message processed", func() bool { return fx.db.Processed(t) == settled })
	letters := map[string]bool{}
	poll.Until(t, "every other one a dead letter", func() bool {
		for {
			d, ok, err := dead.ch.Get(dead.name, true)
			if require.NoError(t, err); !ok {
				return len(letters) == len(failing)
			}
			letters[d.MessageId] = true
		}
	})
	for _, id := range failing {
		require.True(t, letters[id], id)
	}
	require.Equal(t, settled, fx.effects())
	require.Equal(t, settled, fx.db.Int(t, "select count(distinct message_id) from %s.effects"))
	require.Zero(t, fx.db.Int(t, "select count(*) from %s.failed_messages"))
}
