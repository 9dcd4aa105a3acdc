package switchover

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// workerVariable has the settings of a worker that runs in a child process, and prints its calls.
const workerVariable = "SWITCHOVER_WORKER"

func TestMain(m *testing.M) {
	var w worker
	if json.Unmarshal([]byte(os.Getenv(workerVariable)), &w) == nil {
		w.call = func(id string) { fmt.Println(id) }
		w.log = os.Stderr
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin) // it closes when the test ends
			os.Exit(1)
		}()
		fmt.Fprintln(os.Stderr, "the worker has stopped:", w.run(context.Background(), w.consumeOrders))
		os.Exit(1)
	}
	testmain.Need("DATABASE_URL", "KAFKA_BROKERS")
	os.Exit(m.Run())
}

// worker is a process of a shop. An order expires unless it is confirmed. A payment and an expiry each
// call a provider that has no keys.
type worker struct {
	DatabaseURL, Schema string
	Brokers             []string
	Topic, Group        string
	Franz               bool
	CommitInterval      time.Duration

	call   func(id string)                                // the provider
	before func(context.Context, *consumer.Message) error // if not nil, it runs ahead of the Kafka handler
	log    io.Writer
}

func (w worker) run(ctx context.Context, register func(*ackafter.App) error) error {
	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL:        w.DatabaseURL,
		Schema:             w.Schema,
		Keep:               30 * 24 * time.Hour,
		SkipSignalHandling: true,
		Logger:             w.logger(),
	})
	if err != nil {
		return err
	}
	defer app.Close()
	if err := register(app); err != nil {
		return err
	}
	return app.Run(ctx)
}

func (w worker) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (w worker) newSource() (consumer.Source, error) {
	const heartbeat, session = 200 * time.Millisecond, 6 * time.Second
	if w.Franz {
		return franz.New(franz.Config{
			CommitInterval: w.CommitInterval,
			Logger:         w.logger(),
			Options: []kgo.Opt{
				kgo.SeedBrokers(w.Brokers...), kgo.ConsumerGroup(w.Group), kgo.ConsumeTopics(w.Topic),
				kgo.HeartbeatInterval(heartbeat), kgo.MetadataMinAge(100 * time.Millisecond),
			},
		})
	}
	return kafka.New(kafka.Config{
		Brokers:           w.Brokers,
		Group:             w.Group,
		Topics:            []string{w.Topic},
		CommitInterval:    w.CommitInterval,
		HeartbeatInterval: heartbeat,
		SessionTimeout:    session,
		Logger:            w.logger(),
	})
}

func (w worker) consumeOrders(app *ackafter.App) error {
	source, err := w.newSource()
	if err != nil {
		return err
	}
	store := app.Steps()
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) (err error) {
		if w.before != nil {
			if err := w.before(ctx, m); err != nil {
				return err
			}
		}
		switch command, order, _ := strings.Cut(m.ID, " "); command {
		case "place": // the expiry is due at once, but only consumeExpiries runs it
			return outbox.Write(ctx, tx, outbox.Event{ID: "expire " + order, Destination: "expiries", Topic: "expiries", NotBefore: time.Now()})
		case "confirm":
			_, err = outbox.Cancel(ctx, tx, "expire "+order)
			return err
		case "pay":
			return w.callOnce(ctx, store, m)
		}
		return nil
	}
	app.Consume(ackafter.Consumer{Name: "orders", Source: source, Handler: consumer.HandlerFunc[pgx.Tx](handle)})
	return nil
}

func (w worker) consumeExpiries(app *ackafter.App) error {
	store := app.Steps()
	handle := func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error { return w.callOnce(ctx, store, m) }
	app.Consume(ackafter.Consumer{Name: "expiries", Source: app.Local("expiries"), Handler: consumer.HandlerFunc[pgx.Tx](handle)})
	return nil
}

func (w worker) callOnce(ctx context.Context, store *steps.Store, m *consumer.Message) error {
	call := func(_ context.Context, key string) (string, error) {
		w.call(m.ID)
		return key, nil
	}
	_, err := steps.Do(ctx, store.FromContext(ctx), "provider", call, steps.WithoutKeys())
	return err
}
