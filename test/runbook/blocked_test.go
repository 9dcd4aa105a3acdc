//go:build unix

package runbook

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// A failover loses the first scan of a parcel. The second fails before any operator acts, and blocks the first.
func TestBlockedMessagesAfterAFailover(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	cli := subprocess.Build(t, "../..", "./cmd/ackafter")
	const lost, later = "scan parcel-1 1", "scan parcel-1 2"
	times := strings.Join(strings.Fields(section(t, "Blocked messages")), " ")

	t.Run("automatic", func(t *testing.T) {
		t.Parallel()
		o := &operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}
		o.queue = newQueue(t)
		standby := o.backUp(server, o.consumeQueue(o.queue), func() {})
		o.start(o.consumeQueue(o.queue))
		o.queue.send(lost)
		o.await(1, "parcels")
		o.stop()

		o.url = standby
		o.start(o.consumeQueue(o.queue))
		require.Contains(t, times, "After an automatic failover, set `STARTED` to the time of the failover")
		o.started = o.now()
		o.queue.send(later)
		o.await(1, "ackafter.failed_messages")
		o.stop()
		o.run("ackafter restored --yes")
		o.start(o.consumeQueue(o.queue))

		resent := o.now()
		o.queue.send(lost)
		o.await(1, "ackafter.failed_messages where reason = 'behind'")
		o.unblockKeys("queue", resent, nil)
		o.await(1, "parcels where stage = 2")
	})

	t.Run("regional", func(t *testing.T) {
		t.Parallel()
		o := &operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}
		o.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
		consume := func() { o.consumeGroup("billing", o.handler())() }
		standby := o.backUp(server, consume, func() {
			o.produce("place earlier")
			o.await(1, "ackafter.checkpoints where next_offset = 1")
		})
		o.produce(lost)
		o.resetToEnd(nil) // the mirror's offset

		o.url = standby
		o.run("ackafter restored --yes")
		o.start(consume)
		o.started = o.now()
		o.produce(later)
		o.await(1, "ackafter.failed_messages")

		require.Contains(t, times, "set `RESENT` to the time at which you confirmed the gap")
		confirmed := o.now()
		o.run("ackafter rewinds confirm --subscriber billing --gaps --yes")
		o.await(1, "ackafter.failed_messages where reason = 'behind'")
		o.awaitNoRewind("ackafter rewinds list")
		o.unblockKeys("billing", confirmed, nil)
		o.await(1, "parcels where stage = 2")
	})
}

// backUp runs work beside the consumer part, and returns the URL of a copy of the resulting database.
func (s *shop) backUp(server string, part, work func()) string {
	s.start(part)
	s.exec(tables)
	work()
	s.stop()
	return copyDatabase(s.t, server, s.url)
}
