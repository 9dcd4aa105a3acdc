package poison

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/franz"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// workerVariable passes a worker to a child process.
const workerVariable = "ACKAFTER_POISON_WORKER"

const (
	poisonID = "poison"
	// The group waits for sessionTimeout after each crash.
	sessionTimeout, heartbeatInterval = 2 * time.Second, 200 * time.Millisecond
)

func TestMain(m *testing.M) {
	var w worker
	if json.Unmarshal([]byte(os.Getenv(workerVariable)), &w) == nil {
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin) // it closes when the test ends
			os.Exit(1)
		}()
		if err := w.run(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, "the worker has stopped:", err)
			os.Exit(1)
		}
		return
	}
	testmain.Need("DATABASE_URL", "KAFKA_BROKERS")
	os.Exit(m.Run())
}

// worker describes an app with one consumer, which books the ID of each message.
type worker struct {
	Client              string
	Brokers             []string
	Topic, Group        string
	DatabaseURL, Schema string
	// KeyFromBody sets Config.Key. The records then have no key.
	KeyFromBody bool
	// HoldID is a message whose handler waits for the shutdown.
	HoldID string
}

func (w worker) run(ctx context.Context) error {
	source, err := w.source()
	if err != nil {
		return err
	}
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: w.DatabaseURL, Schema: w.Schema, Keep: 30 * 24 * time.Hour})
	if err != nil {
		return err
	}
	defer app.Close()
	app.Consume(ackafter.Consumer{
		Name:      "billing",
		Source:    source,
		Handler:   consumer.HandlerFunc[pgx.Tx](w.handle),
		Workers:   3,
		Configure: w.configure,
	})
	return app.Run(ctx)
}

func (w worker) configure(c *consumer.Config[pgx.Tx]) {
	if w.KeyFromBody {
		c.Key = func(m *consumer.Message) []byte { return m.Body }
	}
	if w.HoldID != "" {
		c.DrainTimeout = time.Millisecond
	}
}

func (w worker) source() (consumer.Source, error) {
	if w.Client == "franz" {
		return franz.New(franz.Config{Options: []kgo.Opt{
			kgo.SeedBrokers(w.Brokers...), kgo.ConsumerGroup(w.Group), kgo.ConsumeTopics(w.Topic),
			kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(heartbeatInterval),
		}})
	}
	return kafka.New(kafka.Config{
		Brokers: w.Brokers, Group: w.Group, Topics: []string{w.Topic},
		SessionTimeout: sessionTimeout, HeartbeatInterval: heartbeatInterval,
	})
}

func (w worker) handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	switch m.ID {
	case poisonID:
		fmt.Printf("%s, redelivered: %t\n", poisonID, m.Redelivered)
		return killSelf(ctx)
	case w.HoldID:
		fmt.Println("holding")
		<-ctx.Done()
		return ctx.Err()
	}
	_, err := tx.Exec(ctx, "insert into "+pgx.Identifier{w.Schema, "booked"}.Sanitize()+" values ($1)", m.ID)
	return err
}

func killSelf(ctx context.Context) error {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return err
	}
	if err := self.Kill(); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}
