package main

import "time"

// benchCase describes a consumer and its workload.
type benchCase struct {
	Name string
	Kind kind
	// Turn is the number of messages per turn.
	Turn int

	MaxBatch int
	Handler  handlerStyle
	// Concurrency overrides Workers where it does not follow from the number of partitions. For River
	// and DBOS, it is the number of loops that read from the broker.
	Concurrency int
	// Connections is the size of the pool. Zero means two more than Workers.
	Connections  int
	Tuned        bool // for River
	Ordered      bool // KeepOrder, Horizon and a cleaner
	Rewind       bool
	NoHeartbeats bool
	// Stored measures a backlog in failed_messages. Each turn begins with a bulk retry.
	Stored bool
	// RoundTrip is the latency added to each round trip to the database.
	RoundTrip time.Duration

	// Duplicates and Failing are percentages of the messages.
	Duplicates int
	Failing    int
	Refused    bool // failing messages fail before their statement, not after it
	AllOld     bool // every message is a duplicate
	OldRows    int  // unrelated deduplication records
	UUIDv7     bool // IDs are ordered by time instead of random
	HotKey     bool // all messages change one account
	// Rate is the number of messages published per second during a turn. Zero drains a backlog.
	Rate int

	// Broker and Workers are set by the heat.
	Broker  string
	Workers int
}

// kind selects the consumer.
type kind int

const (
	kindRunner kind = iota
	kindApp
	kindHand
	kindHandBatches
	kindWatermill
	kindRiver
	kindDBOS
)

// handlerStyle selects how the handler sends its statement.
type handlerStyle int

const (
	styleExec handlerStyle = iota
	styleQueue
	styleQueueOne
	styleBatch
)

const (
	// batchSize is the number of messages in a batch.
	batchSize = 100
	// readmeWorkers is Workers in the README's worker, and readmePool is the size to which its pool grows.
	readmeWorkers = 10
	readmePool    = 20
	// The turns of cases with one transaction per message, one round trip per message, and neither.
	// Each takes about 0.1 to 0.2 s.
	singleTurn = 100
	execTurn   = 1000
	queuedTurn = 2000
)

func allCases() []benchCase {
	const ms, tenMillion = time.Millisecond, 10_000_000
	cases := []benchCase{
		{Name: "hand", Kind: kindHand, Turn: singleTurn},
		{Name: "watermill", Kind: kindWatermill, Turn: singleTurn},
		{Name: "maxbatch-1", Turn: singleTurn},
		{Name: "queued-1", Handler: styleQueue, Turn: singleTurn},
		{Name: "maxbatch-100", MaxBatch: batchSize, Turn: execTurn},
		{Name: "group-ceiling", Kind: kindHandBatches, MaxBatch: batchSize, Turn: execTurn},
		{Name: "queued", MaxBatch: batchSize, Handler: styleQueue, Turn: queuedTurn},
		{Name: "queued-ceiling", Kind: kindHandBatches, MaxBatch: batchSize, Handler: styleQueue, Turn: queuedTurn},
		{Name: "batchhandler", MaxBatch: batchSize, Handler: styleBatch, Turn: queuedTurn},

		{Name: "app-1", Kind: kindApp, Turn: singleTurn},
		{Name: "app-queued", Kind: kindApp, MaxBatch: batchSize, Handler: styleQueue, Turn: queuedTurn},
		{Name: "rewind-1", Rewind: true, Turn: singleTurn},
		{Name: "rewind-queued", Rewind: true, MaxBatch: batchSize, Handler: styleQueue, Turn: queuedTurn},
		{Name: "no-heartbeats-1", NoHeartbeats: true, Turn: singleTurn},
		{Name: "no-heartbeats-queued", NoHeartbeats: true, MaxBatch: batchSize, Handler: styleQueue, Turn: queuedTurn},

		{Name: "queueone", MaxBatch: batchSize, Handler: styleQueueOne, Turn: queuedTurn},
		{Name: "duplicates-10", MaxBatch: batchSize, Duplicates: 10, Turn: execTurn},
		{Name: "duplicates-only", MaxBatch: batchSize, AllOld: true, Turn: queuedTurn},
		{Name: "failing-1", MaxBatch: batchSize, Failing: 1, Turn: execTurn},
		{Name: "refused-1", MaxBatch: batchSize, Failing: 1, Refused: true, Turn: execTurn},
		{Name: "old-rows-10m", MaxBatch: batchSize, OldRows: tenMillion, Turn: execTurn},
		{Name: "uuidv7", MaxBatch: batchSize, UUIDv7: true, Turn: execTurn},
		{Name: "uuidv7-old-10m", MaxBatch: batchSize, UUIDv7: true, OldRows: tenMillion, Turn: execTurn},

		{Name: "watermill-1ms", Kind: kindWatermill, RoundTrip: ms, Turn: singleTurn / 4},
		{Name: "maxbatch-1-1ms", RoundTrip: ms, Turn: singleTurn / 2},
		{Name: "queued-1ms", MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: queuedTurn},
		{Name: "ordered-1ms", Ordered: true, MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: queuedTurn},
		{Name: "hot-key-1ms", Ordered: true, HotKey: true, MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: queuedTurn},

		{Name: "readme-1ms", Kind: kindApp, Concurrency: readmeWorkers, RoundTrip: ms, Turn: 4 * singleTurn},
		{Name: "hand-10-1ms", Kind: kindHand, Concurrency: readmeWorkers, Connections: readmePool, RoundTrip: ms, Turn: 4 * singleTurn},
		{Name: "river-10-1ms", Kind: kindRiver, Tuned: true, Concurrency: readmeWorkers, Connections: readmePool, RoundTrip: ms, Turn: 10 * singleTurn},
		{Name: "dbos-10-1ms", Kind: kindDBOS, Concurrency: readmeWorkers, Connections: readmePool, RoundTrip: ms, Turn: 4 * singleTurn},

		{Name: "ordered-1-1ms", Ordered: true, RoundTrip: ms, Turn: singleTurn},
		{Name: "behind-1-1ms", Stored: true, Ordered: true, HotKey: true, RoundTrip: ms, Turn: singleTurn},
		{Name: "retried-1ms", Stored: true, MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: 2 * queuedTurn},
		{Name: "behind-1ms", Stored: true, Ordered: true, MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: 2 * queuedTurn},
		{Name: "hot-key-behind-1ms", Stored: true, Ordered: true, HotKey: true, MaxBatch: batchSize, Handler: styleQueue, RoundTrip: ms, Turn: 2 * queuedTurn},

		{Name: "latency-1", Rate: 500, Turn: 250},
		{Name: "latency-100", MaxBatch: batchSize, Rate: 500, Turn: 250},
	}
	return append(cases, peerCases()...)
}

// peerCases returns the comparison with River and DBOS, without and with latency. A turn takes about a
// second, because River fetches jobs only ten times a second by default.
func peerCases() []benchCase {
	const pgxDefault, large = 4, 20 // pool sizes; the larger one is the default of DBOS
	var cases []benchCase
	for _, c := range []benchCase{
		{Name: "ackafter-default", Kind: kindApp, Turn: 600},
		{Name: "ackafter-workers", Kind: kindApp, Concurrency: large - 1, Connections: large, Turn: 1500},
		{Name: "ackafter-tuned", Kind: kindApp, Concurrency: 2, MaxBatch: batchSize, Handler: styleQueue, Turn: 6000},
		{Name: "river-default", Kind: kindRiver, Connections: pgxDefault, Turn: 600},
		{Name: "river-tuned", Kind: kindRiver, Tuned: true, MaxBatch: batchSize, Connections: large, Turn: 2000},
		{Name: "dbos-default", Kind: kindDBOS, Connections: large, Turn: 400},
		{Name: "dbos-tuned", Kind: kindDBOS, Concurrency: 16, Connections: large, Turn: 1000},
	} {
		c.Duplicates = 10
		distant := c
		distant.Name += "-1ms"
		distant.RoundTrip = time.Millisecond
		cases = append(cases, c, distant)
	}
	return cases
}

func caseNames() []string {
	var names []string
	for _, c := range allCases() {
		names = append(names, c.Name)
	}
	return names
}

// lanes returns the number of partitions, each of which gets an equal part of a turn.
func (c benchCase) lanes() int {
	if c.Broker == "kafka" {
		return c.Workers
	}
	return 1
}
