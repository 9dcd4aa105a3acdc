package loops

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

// BenchmarkComparePush reads one partition with the franz-go recipe and with the native source, in
// queued batches of 100. It measures from the first handler call to the last.
func BenchmarkComparePush(b *testing.B) {
	const n = 10_000
	k, l := newTopic(b, 1), newLedger(b)
	k.publish(ids(0, n)...)
	cfg, insert := l.config(pgtest.URL(b), nil), l.SQL(`insert into %s.ledger values ($1)`)
	sources := [2]func() consumer.Source{
		func() consumer.Source {
			s, err := kafka.New(kafka.Config{Brokers: k.Brokers, Group: k.Group, Topics: []string{k.Name}, Logger: cfg.Logger})
			require.NoError(b, err)
			return s
		},
		func() consumer.Source { return push.New(push.Config{Loop: k.franz}) },
	}
	measure := func(source func() consumer.Source) time.Duration {
		l.MustExec(b, `truncate %s.ledger, %s.processed_messages cascade`)
		k.Group = "ackafter-test-" + rand.Text()
		handled, began, took := 0, time.Time{}, make(chan time.Duration, 1)
		cfg.Source = source()
		cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(_ context.Context, tx pgx.Tx, m *consumer.Message) error {
			switch handled++; handled {
			case 1:
				began = time.Now()
			case n:
				took <- time.Since(began)
			}
			return inbox.Queue(tx, insert, m.ID)
		})
		_, stop := start(b, cfg)
		poll.Until(b, "the loop to catch up", func() bool { return len(took) > 0 })
		stop()
		l.await(n)
		return <-took
	}
	turns.Compare(b, 12,
		turns.Contender{Name: "native", Turn: func() float64 { return n / measure(sources[0]).Seconds() }},
		turns.Contender{Name: "push", Turn: func() float64 { return n / measure(sources[1]).Seconds() }})
}
