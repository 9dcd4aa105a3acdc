//go:build unix

package recovery

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	accounts   = 20
	partitions = 4
	waitLimit  = 3 * time.Minute
	tick       = 50 * time.Millisecond
)

// service is a queue, its worker, and the ledger that the worker writes.
type service struct {
	t         *testing.T
	cfg       workerConfig
	db        *pgtest.DB
	link      *link
	publisher brokers.Publisher
	worker    *subprocess.Process

	failedRuns atomic.Int64 // of the handler
	events     sync.Map     // the numbers of the payments whose event was published

	mu     sync.Mutex // serializes publishing, which keeps the numbers in order
	random *mathrand.Rand
	sent   atomic.Int64
}

func newService(t *testing.T, o options, latency time.Duration) *service {
	s := &service{t: t, db: pgtest.New(t), random: mathrand.New(mathrand.NewPCG(1, 2))}
	s.link = newLink(t, pgtest.URL(t), latency)
	s.cfg = workerConfig{options: o, DatabaseURL: s.link.url, Schema: s.db.Schema}
	s.db.MustExec(t, `create table %s.entries (position bigserial primary key, account text not null, number int not null)`)
	s.db.MustExec(t, `create table %s.accounts (id text primary key, balance int not null)`)
	s.db.MustExec(t, `insert into %s.accounts select n::text, 0 from generate_series(0, $1::int) n`, accounts-1)
	if o.Kafka {
		s.openKafka()
	} else {
		s.openRabbitMQ()
	}
	return s
}

func (s *service) openKafka() {
	addresses := kafkatest.Brokers(s.t)
	s.cfg.BrokerURL = strings.Join(addresses, ",")
	s.cfg.Queue = kafkatest.New(s.t, addresses, partitions).Name
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: addresses})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { assert.NoError(s.t, publisher.Close()) })
	s.publisher = publisher
}

func (s *service) openRabbitMQ() {
	s.cfg.BrokerURL = servers.RequireShared(s.t, "AMQP_URL")
	s.cfg.Queue = "recovery-" + rand.Text()
	conn, err := amqp.Dial(s.cfg.BrokerURL)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	channel, err := conn.Channel()
	require.NoError(s.t, err)
	// Keys keep their order across processes only with a single active consumer.
	_, err = channel.QueueDeclare(s.cfg.Queue, true, false, false, false, amqp.Table{amqp.SingleActiveConsumerArg: true})
	require.NoError(s.t, err)
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: s.cfg.BrokerURL})
	require.NoError(s.t, err)
	s.t.Cleanup(func() {
		assert.NoError(s.t, publisher.Close())
		_, err := channel.QueueDelete(s.cfg.Queue, false, false, false)
		assert.NoError(s.t, err)
	})
	s.publisher = publisher
}

func (s *service) startWorker() {
	s.worker = startProcess(s.t, s.cfg, func(line string) {
		if number, ok := strings.CutPrefix(line, "event "); ok {
			s.events.Store(number, true)
			return
		}
		s.failedRuns.Add(1)
	})
}

// send publishes n new payments, and every twentieth of them twice. It is safe for concurrent use.
func (s *service) send(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ms []*consumer.Message
	first := int(s.sent.Load())
	for number := first; number < first+n; number++ {
		p := payment{Number: number, Account: "0"}
		if !s.cfg.HotKey {
			p.Account = strconv.Itoa(s.random.IntN(accounts))
		}
		m := s.message(fmt.Sprint("payment-", number), p)
		ms = append(ms, m)
		if number%20 == 0 {
			ms = append(ms, m)
		}
	}
	s.publish(ms...)
	s.sent.Add(int64(n))
}

func (s *service) message(id string, p payment) *consumer.Message {
	body, err := json.Marshal(p)
	assert.NoError(s.t, err)
	return &consumer.Message{ID: id, Topic: s.cfg.Queue, Key: []byte(p.Account), Body: body, Time: time.Now()}
}

// publish repeats all messages until the broker confirms them, since a slow broker may push back.
func (s *service) publish(ms ...*consumer.Message) {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	for len(ms) > 0 {
		err := errors.Join(s.publisher.Publish(ctx, ms)...)
		if err == nil {
			return
		}
		if !syncutil.Sleep(ctx, tick) {
			assert.NoError(s.t, err)
			return
		}
	}
}

func (s *service) booked() int {
	return s.db.Int(s.t, `select sum(balance)::int from %s.accounts`)
}

// backlog returns the number of payments that wait, in the broker or in failed_messages.
func (s *service) backlog() int {
	return int(s.sent.Load()) - s.db.Int(s.t, `select count(*) from %s.entries`)
}

func (s *service) awaitDrained() {
	s.t.Helper()
	drained := poll.Within(waitLimit, func() bool { return s.backlog() <= 0 })
	require.True(s.t, drained, "%d payments still wait, %d in failed_messages", s.backlog(), s.db.Int(s.t, `select count(*) from %s.failed_messages`))
}

// audit checks that each payment took effect once, and in order where the configuration promises that.
func (s *service) audit() {
	t := s.t
	s.awaitDrained()
	sent := int(s.sent.Load())
	if s.cfg.Dispatcher {
		published := 0
		all := poll.Within(waitLimit, func() bool {
			for ; published < sent; published++ {
				if _, ok := s.events.Load(strconv.Itoa(published)); !ok {
					return false
				}
			}
			return true
		})
		assert.True(t, all, "the event of payment %d was not published", published)
	}
	s.worker.Stop()
	assert.Equal(t, sent, s.db.Int(t, `select count(*) from %s.entries`), "entries")
	assert.Equal(t, sent, s.db.Int(t, `select count(distinct number) from %s.entries`), "payments with an entry")
	assert.Equal(t, sent, s.booked(), "the sum of the balances")
	assert.Zero(t, s.db.Int(t, `select count(*) from %s.failed_messages`), "failed messages")
	if s.cfg.KeepOrder {
		assert.Zero(t, s.db.Int(t, `select count(*) from (select number < lag(number) over (partition by account order by position) as overtaken
from %s.entries) e where overtaken`), "payments out of order")
	}
}
