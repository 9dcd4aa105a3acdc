//go:build unix

package promises

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
	"github.com/ackafter/ackafter/retention"
)

// services are the apps that a worker can run, by name.
var services = map[string]func(*ackafter.App, settings) error{
	"attempts":   attempts,
	"billing":    billing,
	"checkout":   checkout,
	"payouts":    payouts,
	"publishing": publishing,
	"ticking":    ticking,
	"webhooks":   webhooks,
}

// settings configure a worker.
type settings struct {
	DatabaseURL, Schema string
	Keep                time.Duration
	CleanerInterval     time.Duration // zero means the default

	AMQPURL, Queue string
	KafkaBrokers   []string
	Group, Topic   string
	Address        string // of the worker's HTTP server
	ProviderURL    string
}

// source returns the queue or topic that the test has created.
func (s settings) source() consumer.Source {
	if s.Queue != "" {
		return rabbitmq.Queue(s.AMQPURL, s.Queue)
	}
	return kafka.Group(s.KafkaBrokers, s.Group, s.Topic)
}

// serve adds an HTTP server to app.
func (s settings) serve(app *ackafter.App, handler http.Handler) error {
	listener, err := net.Listen("tcp", s.Address)
	if err != nil {
		return err
	}
	app.Add(consumer.HTTPServer{Listener: listener, Handler: handler})
	return nil
}

// serviceVariable makes the test binary a worker, which reads its settings from the standard input.
const serviceVariable = "ACKAFTER_PROMISES_SERVICE"

// start runs one of the services in a new process, until the test ends. Its method Kill sends SIGKILL.
func (f *fixture) start(service string) *subprocess.Process {
	f.t.Helper()
	encoded, err := json.Marshal(f.settings)
	require.NoError(f.t, err)
	worker := subprocess.Start(f.t, subprocess.Self(f.t, serviceVariable+"="+service))
	// A killed process cannot report a race by its exit code.
	f.t.Cleanup(func() { assert.NotContains(f.t, worker.Output(), "DATA RACE") })
	worker.Send(string(encoded))
	worker.AwaitOutput("app started")
	return worker
}

func TestMain(m *testing.M) {
	if service := os.Getenv(serviceVariable); service != "" {
		if err := runWorker(service); err != nil {
			log.Fatal(err)
		}
		return
	}
	testmain.Need("DATABASE_URL", "AMQP_URL", "KAFKA_BROKERS")
	goleak.VerifyTestMain(m)
}

func runWorker(service string) error {
	var s settings
	if err := json.NewDecoder(os.Stdin).Decode(&s); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // ends if the test binary is killed
		cancel()
	}()

	app, err := ackafter.Open(ctx, ackafter.Config{
		DatabaseURL:   s.DatabaseURL,
		Schema:        s.Schema,
		Keep:          s.Keep,
		Retention:     retention.Config{Interval: s.CleanerInterval},
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = s.Schema }, // for the ledger
	})
	if err != nil {
		return err
	}
	defer app.Close()
	if err := services[service](app, s); err != nil {
		return err
	}
	return app.Run(ctx)
}
