package leasetest

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

const (
	workerVariable = "ACKAFTER_LEASE_WORKER"

	beforeCommit = "before-commit"
	beforeAck    = "before-ack"
)

// A hook is called when a message reaches beforeCommit or beforeAck.
type hook func(point string, m *consumer.Message)

// Worker consumes until it sends itself SIGKILL. It does nothing unless [Run] started the process.
func Worker(t *testing.T, open Opener) {
	var address, topic, schema, killAt string
	if _, err := fmt.Sscan(os.Getenv(workerVariable), &address, &topic, &schema, &killAt); err != nil {
		return
	}
	self, err := os.FindProcess(os.Getpid())
	require.NoError(t, err)
	runner := newRunner(t, open(t, address, topic), pgtest.URL(t), schema, func(point string, _ *consumer.Message) {
		if point == killAt {
			_ = self.Kill()
			select {}
		}
	})
	require.NoError(t, runner.Run(t.Context()))
}

func (s *scenario) killWorker(point string) {
	cmd := subprocess.Self(s.t, workerVariable+"="+strings.Join([]string{s.Address, s.Topic, s.db.Schema, point}, " "))
	cmd.Args = append(cmd.Args, "-test.run=^TestWorkerProcess$", "-test.timeout=3m")
	require.EqualError(s.t, subprocess.Start(s.t, cmd).Wait(), "signal: killed")
	if s.AfterKill != nil {
		s.AfterKill()
	}
}

func newRunner(t *testing.T, source consumer.Source, url, schema string, reached hook) *consumer.Runner[pgx.Tx] {
	pool := pgtest.Pool(t, url)
	t.Cleanup(pool.Close)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: schema})
	require.NoError(t, err)
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: hookedSource{source.(fullSource), reached}, Inbox: in, Logger: logger(t),
		Unordered: true, // which queues without order require
		Probe:     consumer.Backoff{Min: 100 * time.Millisecond, Max: time.Second},
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			_, err := tx.Exec(ctx, "insert into "+schema+".effects values ($1)", m.Headers.Get("message-id"))
			reached(beforeCommit, m)
			return err
		}),
	})
	require.NoError(t, err)
	return runner
}

type fullSource interface {
	consumer.Source
	consumer.Checker
	consumer.HealthReporter
	consumer.TraitsReporter
}

type hookedSource struct {
	fullSource
	reached hook
}

func (s hookedSource) Unwrap() consumer.Source { return s.fullSource }

func (s hookedSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.fullSource.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		return serve(ctx, hookedStream{stream, s.reached})
	})
}

type hookedStream struct {
	consumer.Stream
	reached hook
}

func (s hookedStream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	for _, m := range ms {
		s.reached(beforeAck, m)
	}
	return s.Stream.Ack(ctx, ms...)
}
