package status

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

const (
	steady     = `"steady_seconds": 60`
	readsTopic = `"subscriptions": ["topic \"orders\" with the group \"billing\" at kafka:9092"]`
	hasFirst   = readsTopic + `, "streams": ["orders/0"], "stream_count": 1, "lag": {"messages": 0}`
	hasSecond  = readsTopic + `, "streams": ["orders/1"], "stream_count": 1, "lag": {"messages": 0}`
)

// checkpointRows returns the checkpoints of the first n partitions of a topic.
func checkpointRows(group, topic, id string, n int, ago string) string {
	return fmt.Sprintf(`insert into %%s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, series, saved_at)
select 'billing', '%s', '%s', '%s', i, 1, now() - interval '%s' from generate_series(0, %d - 1) i`, group, topic, id, ago, n)
}

// Guarantee: B15.
func TestPartitionWithoutAWorker(t *testing.T) {
	two := checkpointRows("billing", "orders", "new", 2, "1 s")
	first := running("billing", hasFirst+", "+steady)
	second := running("billing", hasSecond+", "+steady)
	many := func(n int) string {
		return running("billing", fmt.Sprintf(`%s, %s, "streams": ["orders/0"], "stream_count": %d`, readsTopic, steady, n))
	}
	runSituations(t, map[string]situation{
		"another member has one": {rows: []string{two, first}, want: "critical partition_unread", text: "1 partition that has a checkpoint: orders/1"},
		"another member has all": {rows: []string{two, running("billing", readsTopic+", "+steady)}, want: "critical partition_unread", text: "orders/0, orders/1"},
		"workers have all":       {rows: []string{two, first, second}, want: "ok"},

		"a heartbeat lists only some": {rows: []string{checkpointRows("billing", "orders", "new", 50, "1 s"), many(50)}, want: "ok"},
		"and counts too few": {
			rows: []string{checkpointRows("billing", "orders", "new", 50, "1 s"), many(40)},
			want: "critical partition_unread",
			text: "10 partitions",
		},

		"a rebalance":            {rows: []string{two, running("billing", hasFirst+`, "steady_seconds": 30`)}, want: "ok"},
		"a worker has started":   {rows: []string{two, first, running("billing", readsTopic)}, want: "ok"},
		"a worker has stopped":   {rows: []string{two, first, workerRow("billing", "-10 s", `"state": "stopped"`)}, want: "ok"},
		"it stopped long ago":    {rows: []string{two, first, workerRow("billing", "-1 min", `"state": "stopped"`)}, want: "critical partition_unread"},
		"a worker has crashed":   {rows: []string{two, first, workerRow("billing", "-3 min", hasSecond)}, want: "ok"},
		"a worker cannot join":   {rows: []string{two, first, running("billing", readsTopic+", "+steady+", "+waitsForBroker)}, want: "critical worker_blocked"},
		"a takeover":             {rows: []string{two, running("billing", hasFirst+", "+steady+`, "mixed_group": true`)}, want: "ok"},
		"a former topic":         {rows: []string{two, first, second, checkpointRows("billing", "refunds", "id", 2, "1 h")}, want: "ok"},
		"a former group":         {rows: []string{two, first, second, checkpointRows("old", "orders", "new", 4, "1 h")}, want: "ok"},
		"a smaller, newer topic": {rows: []string{two, first, second, checkpointRows("billing", "orders", "old", 4, "1 h")}, want: "ok"},
	})
}

// Guarantee: B15.
func TestLagThatOmitsPartitionsIsUnknown(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, checkpointRows("billing", "orders", "id", 2, "1 s"))
	for second, known := range map[string]bool{
		hasSecond:  true,
		readsTopic: false,
		readsTopic + `, "streams": ["orders/1"], "stream_count": 1`:                                                      false,
		readsTopic + `, "streams": ["orders/1", "orders/2"], "stream_count": 2, "lag": {"messages": 0, "partial": true}`: false,
	} {
		db.MustExec(t, "delete from %s.workers")
		db.MustExec(t, running("billing", hasFirst))
		db.MustExec(t, running("billing", second))
		require.Equal(t, known, mustRead(t, db.Pool, db.Schema).Find("billing").Lag != nil, second)
	}
}

// Guarantee: B15.
func TestQueueWithOtherReaders(t *testing.T) {
	receiver := func(all, own int) string {
		return running("billing", fmt.Sprintf(`%s, "consumers": %d, "own_consumers": %d`, steady, all, own))
	}
	standby := running("billing", steady)
	const readsQueue = `"subscriptions": ["queue \"payments\""]`
	const separateProcesses = "update %s.workers set host = subscriber_id"
	runSituations(t, map[string]situation{
		"replicas share it":            {rows: []string{receiver(2, 1), receiver(2, 1)}, want: "ok"},
		"one of them looks ahead":      {rows: []string{receiver(5, 1), receiver(5, 4)}, want: "ok"},
		"another program":              {rows: []string{receiver(3, 1), receiver(3, 1)}, want: "warning foreign_consumer", text: "counts 3 consumers"},
		"another program and standbys": {rows: []string{receiver(2, 1), standby, standby}, want: "warning foreign_consumer"},
		"a worker of an older release": {rows: []string{receiver(2, 1), running("billing", "")}, want: "ok"},
		"a worker is frozen":           {rows: []string{receiver(2, 1), workerRow("billing", "-1 min", "")}, want: "ok"},

		"two names": {
			rows: []string{running("billing", readsQueue), running("mail", readsQueue), separateProcesses},
			want: "critical shared_source, critical shared_source",
			text: `"mail" also reads the queue "payments"`,
		},
		"the other name has stopped": {
			rows: []string{running("billing", readsQueue), workerRow("mail", "-1 s", readsQueue+`, "state": "stopped"`), separateProcesses},
			want: "ok",
		},
		"shards": {rows: []string{running("eu", readsQueue), running("us", readsQueue)}, want: "ok"},
	})
}
