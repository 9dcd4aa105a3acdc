package rewindtest

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func markersWithRecordKeys(f *fixture) { onlyWhatMayHaveRunIsRedelivered(f) }

func markersWithConfigKey(f *fixture) {
	f.keyless = true
	onlyWhatMayHaveRunIsRedelivered(f)
}

// onlyWhatMayHaveRunIsRedelivered checks Message.Redelivered, which decides whether a message gets a crash marker.
func onlyWhatMayHaveRunIsRedelivered(f *fixture) {
	f.send(4)
	require.Empty(f.t, f.redeliveredUpTo(1), "at the first start")
	require.Equal(f.t, []int{1}, f.redeliveredUpTo(3), "after a stop in the first backlog")
	require.Equal(f.t, []int{3}, f.redeliveredToTheEnd(), "after another stop")

	f.send(3)
	require.Empty(f.t, f.redeliveredUpTo(5), "after a worker has drained the partition")
	require.Equal(f.t, []int{5}, f.redeliveredToTheEnd(), "6 has not run")

	f.commitAsAfterACrash()
	f.send(2)
	require.Equal(f.t, []int{7, 8}, f.redeliveredToTheEnd(), "after a crash")

	f.Group += "-renamed"
	f.send(1)
	require.Equal(f.t, []int{9}, f.redeliveredToTheEnd(), "the subscriber may have crashed in another group")
}

// markersOutlastARebalance stops a worker before it reaches the message that may have killed its predecessor.
func markersOutlastARebalance(f *fixture) {
	f.keyless = true
	f.process(1)
	f.commitAsAfterACrash()
	f.send(3)
	require.Equal(f.t, []int{1}, f.redeliveredUpTo(1))
	f.send(1)
	require.Equal(f.t, []int{1, 2, 3}, f.redeliveredToTheEnd())
}

func (f *fixture) commitAsAfterACrash() {
	offset, text := f.CommittedAs(0)
	f.CommitAs(0, offset, strings.TrimSuffix(text, " drained"))
}

func (f *fixture) redeliveredToTheEnd() []int { return f.redeliveredUpTo(f.sent) }

// redeliveredUpTo stops a worker while it is in the handler of the message last, or at the end of the log. It
// returns the messages that were handled as Redelivered.
func (f *fixture) redeliveredUpTo(last int) []int {
	var mu sync.Mutex
	var redelivered, unguarded []int
	var reached bool
	record := func(m *consumer.Message) (isLast bool) {
		mu.Lock()
		defer mu.Unlock()
		n, _ := strconv.Atoi(m.ID)
		if _, text := f.CommittedAs(0); statesReach(text) {
			unguarded = append(unguarded, n)
		}
		if m.Redelivered {
			redelivered = append(redelivered, n)
		}
		reached = n == last
		return reached
	}
	w := f.start(func(c *consumer.Config[pgx.Tx]) {
		c.Key = func(*consumer.Message) []byte { return []byte("account") }
		c.DrainTimeout = time.Millisecond
		c.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if !record(m) {
				return f.book(ctx, tx, m)
			}
			<-ctx.Done()
			return ctx.Err()
		})
	})
	poll.Until(f.t, "the worker has reached the message", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return reached || f.Committed(0) == int64(f.sent)
	})
	require.NoError(f.t, w.stop())
	require.Empty(f.t, unguarded, "a crash would have left the statement of the clean stop in place")
	return redelivered
}

func statesReach(metadata string) bool {
	return strings.Contains(metadata, "drained") || strings.Contains(metadata, "reached") || strings.Contains(metadata, "untried")
}
