package leasetest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"os"
	"runtime/pprof"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// Emulator is shared by a package's tests, and started by the first that needs it.
type Emulator struct {
	Start func(ctx context.Context, dir string) (*servers.Emulator, error)

	once   sync.Once
	dir    string
	server *servers.Emulator
	err    error
}

// Main runs the tests and then stops the emulator.
func (e *Emulator) Main(m *testing.M) {
	_ = flag.Set("test.parallel", "12") // the tests mostly wait for polls and leases
	flag.Parse()
	m.Run()
	if e.server != nil {
		_ = e.server.Close()
		_ = os.RemoveAll(e.dir)
	}
}

// Address returns the emulator's loopback address. With -short it skips the test.
func (e *Emulator) Address(t *testing.T) (string, error) {
	if testing.Short() {
		t.Skip("-short excludes tests that need a server")
	}
	e.once.Do(func() {
		e.dir, e.err = os.MkdirTemp("", "ackafter-emulator-")
		if e.err == nil {
			e.server, e.err = e.Start(context.Background(), e.dir)
			_ = os.Remove(e.dir) // succeeds only if nothing was started
		}
	})
	if e.err != nil {
		return "", e.err
	}
	return e.server.Address(), nil
}

// PublishTo returns a function that publishes messages to topic, with random IDs by default.
func PublishTo(p brokers.Publisher, topic string) func(context.Context, ...*consumer.Message) error {
	return func(ctx context.Context, ms ...*consumer.Message) error {
		events := make([]*consumer.Message, len(ms))
		for i, m := range ms {
			e := *m
			e.ID = cmp.Or(m.ID, rand.Text())
			e.Topic = topic
			events[i] = &e
		}
		return errors.Join(p.Publish(ctx, events)...)
	}
}

// Delivery is a message and its stream.
type Delivery struct {
	*consumer.Message
	Stream consumer.Stream
}

// Receive runs source until stop is called or the test ends. next waits for a delivery.
func Receive(t *testing.T, source consumer.Source) (next func() Delivery, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	deliveries := make(chan Delivery)
	var running sync.WaitGroup
	running.Go(func() {
		assert.NoError(t, source.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
			for ms, err := s.Next(ctx, 1); err == nil; ms, err = s.Next(ctx, 1) {
				select {
				case deliveries <- Delivery{ms[0], s}:
				case <-ctx.Done():
				}
			}
			return nil
		}))
	})
	t.Cleanup(running.Wait)
	return func() (d Delivery) {
		t.Helper()
		select {
		case d = <-deliveries:
		case <-time.After(time.Minute):
			_ = pprof.Lookup("goroutine").WriteTo(t.Output(), 1) // shows where the client waits
			t.Fatal("no message was delivered")
		}
		return d
	}, func() { cancel(); running.Wait() }
}
