package webhook

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/checkout"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

func benchBody() string { return `{"text": "` + strings.Repeat(rand.Text(), 39) + `"}` } // 1 KiB

// The baseline verifies nothing, and inserts id and body alone.
func BenchmarkCompareWebhookStore(b *testing.B) {
	const connections = 8
	ours := newFixture(b, pgtest.New(b), Config{})
	ours.db.MustExec(b, `create table %s.bare (id text collate "C" primary key, body bytea)`)
	insert := ours.db.SQL(`insert into %s.bare values ($1, $2)`)
	bare := &fixture{t: b, server: httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, err := ours.db.Exec(r.Context(), insert, r.Header.Get("X-Github-Delivery"), body)
		assert.NoError(b, err)
	}))}
	defer bare.server.Close()
	body := benchBody()
	round := func(s *fixture) func() float64 {
		s.server.Client().Transport.(*http.Transport).MaxIdleConnsPerHost = connections
		return func() float64 {
			var stored atomic.Int64
			var senders sync.WaitGroup
			began := time.Now()
			for range connections {
				senders.Go(func() {
					for ; time.Since(began) < 200*time.Millisecond; stored.Add(1) {
						s.deliver(rand.Text(), body)
					}
				})
			}
			senders.Wait()
			return float64(stored.Load()) / time.Since(began).Seconds()
		}
	}
	turns.Compare(b, 20,
		turns.Contender{Name: "bare-endpoint", Turn: round(bare)},
		turns.Contender{Name: "endpoint", Turn: round(ours)})
}

// The same runner drains a backlog from the table and from a durable classic queue.
func BenchmarkCompareWebhookWork(b *testing.B) {
	for _, size := range []struct{ batch, backlog int }{{1, 500}, {100, 4000}} {
		b.Run(fmt.Sprint("batch=", size.batch), func(b *testing.B) {
			s := newFixture(b, pgtest.New(b), Config{Poll: Config{}.withDefaults().Poll})
			s.db.MustExec(b, `create table %s.effects (id text)`)
			body := []byte(benchBody())
			round := func(source consumer.Source, publish func(context.Context, ...*consumer.Message) error) func() float64 {
				return func() float64 {
					ms := make([]*consumer.Message, size.backlog)
					for i := range ms {
						ms[i] = &consumer.Message{ID: rand.Text(), Body: body}
					}
					require.NoError(b, publish(b.Context(), ms...))
					return drainRate(b, s.db, source, size.batch, size.backlog)
				}
			}
			turns.Compare(b, 12,
				turns.Contender{Name: fmt.Sprint("rabbitmq-", size.batch), Turn: round(rabbitQueue(b, s.db.Schema, s.cfg.Prefetch))},
				turns.Contender{Name: fmt.Sprint("webhook-", size.batch), Turn: round(s.Endpoint, s.publish)})
		})
	}
}

// drainRate returns the throughput from the first message to the last acknowledgment.
func drainRate(b *testing.B, db *pgtest.DB, source consumer.Source, batch, n int) float64 {
	ctx, stop := context.WithTimeout(b.Context(), waitTimeout)
	defer stop()
	var began time.Time
	var handled atomic.Int64
	insert := db.SQL(`insert into %s.effects values ($1)`)
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "bench", Source: source, Inbox: newInbox(b, db), Workers: 4, MaxBatch: batch, Logger: slog.New(slog.DiscardHandler),
		Handler: consumer.HandlerFunc[pgx.Tx](func(_ context.Context, tx pgx.Tx, m *consumer.Message) error {
			switch handled.Add(1) {
			case 1:
				began = time.Now()
			case int64(n):
				stop()
			}
			return inbox.Queue(tx, insert, m.ID)
		}),
	})
	require.NoError(b, err)
	require.NoError(b, runner.Run(ctx))
	require.EqualValues(b, n, handled.Load())
	return float64(n) / time.Since(began).Seconds()
}

func rabbitQueue(b *testing.B, name string, prefetch int) (consumer.Source, func(context.Context, ...*consumer.Message) error) {
	address, err := checkout.Lookup("AMQP_URL")
	servers.Require(b, err)
	conn, err := amqp.Dial(address)
	require.NoError(b, err)
	ch, err := conn.Channel()
	require.NoError(b, err)
	b.Cleanup(func() { _, _ = ch.QueueDelete(name, false, false, false); _ = conn.Close() })
	_, err = ch.QueueDeclare(name, true, false, false, false, nil)
	require.NoError(b, errors.Join(err, ch.Tx()))
	source, err := rabbitmq.New(rabbitmq.Config{URL: address, Queue: name, Prefetch: prefetch, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	return source, func(ctx context.Context, ms ...*consumer.Message) error {
		for _, m := range ms {
			if err := ch.PublishWithContext(ctx, "", name, false, false, amqp.Publishing{MessageId: m.ID, Body: m.Body, DeliveryMode: amqp.Persistent}); err != nil {
				return err
			}
		}
		return ch.TxCommit()
	}
}
