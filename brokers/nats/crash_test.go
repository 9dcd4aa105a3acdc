//go:build unix

package nats_test

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/nats"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

const childVariable = "ACKAFTER_NATS_CHILD"

func startChild(t *testing.T, test string, arguments ...any) *subprocess.Process {
	cmd := subprocess.Self(t, childVariable+"="+fmt.Sprintln(arguments...))
	cmd.Args = append(cmd.Args, "-test.run=^"+test+"$", "-test.timeout=10m")
	return subprocess.Start(t, cmd)
}

func startServerProcess(t *testing.T, port uint16, dir string) *subprocess.Process {
	p := startChild(t, "TestServerProcess", port, dir)
	p.AwaitOutput("ready")
	return p
}

// Guarantee: I1, I2, B8.
func TestKilledWorkersAndServersLoseNothing(t *testing.T) {
	t.Parallel()
	const messages, kills, acksPerWorker = 5000, 20, 150
	db := newLedger(t)
	dir := storeDir(t)
	address := netip.MustParseAddrPort(porttest.Address(t))
	natsServer := startServerProcess(t, address.Port(), dir)
	b := connect(t, address.String())
	b.setStream(jetstream.StreamConfig{})
	// With a shorter AckWait, a busy server cannot read the lease extensions fast enough, and pull requests time out.
	b.setConsumer(pinned(time.Second, 2*time.Second))
	b.send(0, messages)

	for range kills {
		require.EqualError(t, startChild(t, "TestWorkerProcess", b.url, db.Schema, acksPerWorker).Wait(), "signal: killed")
	}

	// The server stops while handlers run, first gracefully and then by SIGKILL.
	worker := startChild(t, "TestWorkerProcess", b.url, db.Schema, 0)
	for _, stop := range []func(){func() { natsServer.Send("stop") }, func() { natsServer.Kill() }} {
		before := db.Processed(t)
		worker.Await("progress", func() bool { return db.Processed(t) >= min(before+100, messages) })
		t.Log("stopping the server after", db.Processed(t), "messages")
		stop()
		<-natsServer.Exited()
		natsServer = startServerProcess(t, address.Port(), dir)
	}
	poll.Until(t, "a connection", func() bool { return b.js.Conn().FlushTimeout(time.Second) == nil })
	requireEffects(t, b, db, messages)
	assert.Zero(t, db.Int(t, `select count(*) from %s.failed_messages`), "set aside")
}

// TestServerProcess is a child process. It runs a server until it reads from its standard input.
func TestServerProcess(t *testing.T) {
	var options server.Options
	if _, err := fmt.Sscan(os.Getenv(childVariable), &options.Port, &options.StoreDir); err != nil {
		return
	}
	startServer(t, options)
	fmt.Println("ready")
	_, _ = io.CopyN(io.Discard, os.Stdin, 1)
}

// TestWorkerProcess is a child process. It consumes until it sends itself SIGKILL.
func TestWorkerProcess(t *testing.T) {
	var url, schema string
	source := &dyingSource{}
	if _, err := fmt.Sscan(os.Getenv(childVariable), &url, &schema, &source.limit); err != nil {
		return
	}
	source.Source = nats.Consumer(url, streamName, consumerName)
	app := openApp(t, pgtest.URL(t), schema)
	app.Consume(ackafter.Consumer{
		Name:    "billing",
		Source:  source,
		Handler: recordIn(schema),
		Workers: 4,
		Configure: func(cfg *consumer.Config[pgx.Tx]) {
			cfg.StopWithin = 0
			cfg.DrainTimeout = poll.Timeout // gives a busy server time for each takeover
		},
	})
	require.NoError(t, app.Run(t.Context()))
}

// dyingSource kills its process between a commit and the acknowledgement with the number limit, unless that is zero.
type dyingSource struct {
	*nats.Source
	limit int64
	acks  atomic.Int64
}

func (s *dyingSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	return s.Source.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		return serve(ctx, dyingStream{stream, s})
	})
}

type dyingStream struct {
	consumer.Stream
	source *dyingSource
}

func (s dyingStream) Ack(ctx context.Context, ms ...*consumer.Message) error {
	if s.source.limit > 0 && s.source.acks.Add(int64(len(ms))) >= s.source.limit {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
	return s.Stream.Ack(ctx, ms...)
}
