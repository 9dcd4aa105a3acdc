//go:build unix

package promises

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/retention"
)

// services are the apps that a worker can run, by name.
var services = map[string]func(*ackafter.App, settings) error{
	"attempts":    attempts,
	"billing":     billing,
	"buggy":       buggy,
	"charging":    charging,
	"checkout":    checkout,
	"commands":    commands,
	"deadLetters": deadLetters,
	"invoicing":   invoicing,
	"ordering":    ordering,
	"payouts":     payouts,
	"publishing":  publishing,
	"refunding":   refunding,
	"ticking":     ticking,
	"webhooks":    webhooks,
}

// serviceVariable makes the test binary a worker, which reads its settings from the standard input.
const serviceVariable = "ACKAFTER_PROMISES_SERVICE"

// start runs one of the services in a new process, until the test ends.
func (f *fixture) start(service string) *subprocess.Process {
	f.t.Helper()
	encoded, err := json.Marshal(f.settings)
	require.NoError(f.t, err)
	worker := subprocess.Start(f.t, subprocess.InOwnSession(subprocess.Self(f.t, serviceVariable+"="+service)))
	// A killed process cannot report a race by its exit code.
	f.t.Cleanup(func() { assert.NotContains(f.t, worker.Output(), "DATA RACE") })
	worker.Send(string(encoded))
	worker.AwaitOutput("app started")
	return worker
}

// kill sends SIGKILL, and ends the worker's sessions and leases, for which the next worker would otherwise wait.
func (f *fixture) kill(worker *subprocess.Process) {
	f.t.Helper()
	worker.Kill()
	if f.broker != nil {
		f.broker.endSessions()
	}
	for _, leases := range []string{"%s.webhook_leases", "%s.outbox_leases"} {
		// A transaction that hangs may have locked a lease.
		f.db.MustExec(f.t, "update "+leases+" set expires_at = now() where ctid in (select ctid from "+leases+" for update skip locked)")
	}
	for _, marks := range []string{"%s.steps", "%s.failed_messages"} {
		f.db.MustExec(f.t, "update "+marks+" set released_until = null where ctid in (select ctid from "+marks+
			" where released_until is not null for update skip locked)")
	}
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
		DatabaseURL:    s.DatabaseURL,
		Schema:         s.Schema,
		Keep:           s.Keep,
		Retention:      retention.Config{Interval: s.CleanerInterval},
		SkipMigrations: true,
		ConfigurePool: func(c *pgxpool.Config) {
			c.ConnConfig.RuntimeParams["search_path"] = s.Schema // for the ledger
			c.ConnConfig.RuntimeParams["role"] = s.Schema        // see createRole
		},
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
