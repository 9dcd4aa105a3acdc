package switchover

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

const (
	partitions     = 2
	commitInterval = 200 * time.Millisecond
)

// shop has the servers and the workers of one row, and plays the producer and the provider.
type shop struct {
	t                *testing.T
	topic            *kafkatest.Topic
	db               *pgtest.DB // follows a failover
	primary, standby *servers.PostgreSQL
	worker           worker

	mu    sync.Mutex
	sent  map[string]bool // by message ID
	calls map[string]int  // likewise
}

func newShop(t *testing.T) *shop {
	s := &shop{t: t, topic: kafkatest.New(t, kafkatest.Brokers(t), partitions), sent: map[string]bool{}, calls: map[string]int{}}
	s.worker = worker{
		Brokers:        s.topic.Brokers,
		Topic:          s.topic.Name,
		Group:          s.topic.Group,
		CommitInterval: commitInterval,
		call:           s.recordCall,
		log:            t.Output(),
	}
	return s
}

func (s *shop) useDatabase(url string) {
	s.db = pgtest.On(s.t, url)
	s.worker.DatabaseURL = url
	s.worker.Schema = s.db.Schema
}

func (s *shop) useOneServer() {
	s.primary = pgtest.StartServer(s.t, servers.PostgreSQLConfig{})
	s.useDatabase(s.primary.URL())
}

func (s *shop) useTwoServers() *servers.ReplicatedPostgreSQL {
	pair, err := servers.StartReplicatedPostgreSQL(s.t.Context(), s.t.TempDir())
	servers.Require(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, pair.Close()) })
	s.primary, s.standby = pair.Primary, pair.Standby
	s.useDatabase(pair.URL())
	return pair
}

// must takes an action on a server. The test's own connections do not survive that.
func (s *shop) must(action func(context.Context) error) {
	s.t.Helper()
	require.NoError(s.t, action(s.t.Context()))
	s.db.Pool.Reset()
}

func (s *shop) start(register func(*ackafter.App) error) (stop func()) {
	w := s.worker
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(s.t, w.run(ctx, register)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	s.t.Cleanup(stop)
	return stop
}

func (s *shop) startOrders() (stop func())   { return s.start(s.worker.consumeOrders) }
func (s *shop) startExpiries() (stop func()) { return s.start(s.worker.consumeExpiries) }

// startOrdersInChild returns a function that sends SIGKILL.
func (s *shop) startOrdersInChild() (kill func()) {
	settings, err := json.Marshal(s.worker)
	require.NoError(s.t, err)
	cmd := subprocess.Self(s.t, workerVariable+"="+string(settings))
	cmd.Stdout = subprocess.Lines(s.recordCall)
	return subprocess.Start(s.t, cmd).Kill
}

func (s *shop) recordCall(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[id]++
}

func (s *shop) callsByID() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.calls)
}

func (s *shop) awaitCall(id string) {
	s.t.Helper()
	poll.Until(s.t, "the provider is called for "+id, func() bool { return s.callsByID()[id] > 0 })
}

// sendTo writes one message. An empty key means none.
func (s *shop) sendTo(partition int, id, key string) {
	s.mu.Lock()
	s.sent[id] = true
	s.mu.Unlock()
	m := kafkago.Message{
		Time:    time.Now().Add(-10 * time.Minute), // the call of a recent message might be in flight, which takes a minute to rule out
		Headers: []kafkago.Header{{Key: kafka.HeaderID, Value: []byte(id)}},
	}
	if key != "" {
		m.Key = []byte(key)
	}
	assert.NoError(s.t, s.topic.Produce(s.t.Context(), partition, 0, m))
}

// send writes a command for each of the orders from first to before end, with the order as its key.
func (s *shop) send(command string, first, end int) {
	for order := first; order < end; order++ {
		s.sendTo(order%partitions, fmt.Sprint(command, " ", order), fmt.Sprint(order))
	}
}

// settle waits until the database has processed or set aside every message that was sent.
func (s *shop) settle() {
	s.t.Helper()
	s.mu.Lock()
	want := len(s.sent)
	s.mu.Unlock()
	poll.Equal(s.t, "settled messages", want, func() int {
		return s.db.Int(s.t, "select count(*) from %s.processed_messages where subscriber_id = 'orders'")
	})
}

// awaitCommits waits until Kafka has the offsets of all messages, none of which was sent twice.
func (s *shop) awaitCommits() {
	s.t.Helper()
	s.settle()
	poll.Equal(s.t, "committed offsets", int64(len(s.sent)), func() int64 { return s.topic.Committed(0) + s.topic.Committed(1) })
}

// setAside returns the IDs of the stored messages.
func (s *shop) setAside() []string {
	rows, _ := s.db.Query(s.t.Context(), s.db.SQL("select message_id from %s.failed_messages order by 1"))
	ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(s.t, err)
	return ids
}

// audit requires that new payments and timers run, and that no call was made twice.
func (s *shop) audit() {
	s.t.Helper()
	s.settle()
	s.send("pay", 1000, 1001)
	s.send("place", 1001, 1002)
	s.awaitCall("pay 1000")
	s.awaitCall("expire 1001")
	for id, n := range s.callsByID() {
		assert.Equal(s.t, 1, n, "calls for %s", id)
	}
}
