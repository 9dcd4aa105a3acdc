//go:build unix

package promises

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestOutagesUseNoAttempts(t *testing.T) {
	t.Parallel()
	for system, useBroker := range brokerSetups {
		t.Run("PostgreSQL is killed/"+system, func(t *testing.T) {
			t.Parallel()
			postgres := pgtest.StartServer(t, servers.PostgreSQLConfig{})
			f := newFixtureOn(t, postgres.URL())
			useBroker(f)
			postgresIsKilled(t, f, postgres)
		})
	}
	runOnBothBrokers(t, "database errors", databaseErrors)
	runWithCalls(t, "database errors", databaseErrors)
	runOnBothBrokers(t, "outage during a retry", outageDuringRetry)
	runWithCalls(t, "outage during a retry", outageDuringRetry)
	runOnBothBrokers(t, "broker is unreachable", brokerIsUnreachable)
	runOnBothBrokers(t, "provider is down", providerIsDown)
}

// attempts books the body of each message, with the number of its attempt. A charge needs the provider.
func attempts(app *ackafter.App, s settings) error {
	return s.consume(app, func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if strings.HasSuffix(m.ID, "charged") {
			if _, err := s.call("/charge")(ctx, ""); err != nil {
				return fmt.Errorf("%w: %w", consumer.ErrOutage, err)
			}
		}
		if err := book(ctx, tx, fmt.Sprintf("%s in attempt %d", m.Body, m.Attempt)); err != nil {
			return fmt.Errorf("book: %w", err)
		}
		return nil
	})
}

// PostgreSQL is killed with a message at each point, and another arrives during the outage. The worker is never restarted.
func postgresIsKilled(t *testing.T, f *fixture, postgres *servers.PostgreSQL) {
	f.settings.Workers = 4
	worker := f.start("attempts")
	var faults []fault
	for i, payment := range []string{"alice paid", "bob paid", "carol paid"} {
		faults = append(faults, f.always(hang, handlerPoints[i], payment))
		f.send(payment)
		faults[i].await()
	}

	require.NoError(t, postgres.Kill(t.Context()))
	f.send("dave paid")
	worker.AwaitOutput("consumer paused")
	require.NoError(t, postgres.Start(t.Context()))
	f.db.Reset() // the test's own connections
	for _, hanging := range faults {
		hanging.end()
	}
	f.ledger.expectInAnyOrder("alice paid in attempt 1", "bob paid in attempt 1", "carol paid in attempt 1", "dave paid in attempt 1")
}

// PostgreSQL ends sessions and runs out of disk space. The first outage outlasts every limit on immediate repeats.
func databaseErrors(_ *testing.T, f *fixture) {
	f.inject(disconnect, beforeHandler, "alice ordered", 7)
	f.once(disconnect, inHandler, "alice paid")
	f.once(disconnect, atCommit, "alice paid")
	f.once(fillDisk, inHandler, "alice refunded")
	f.once(fillDisk, atCommit, "alice left")
	f.start("attempts")
	f.send("alice ordered", "alice paid", "alice refunded", "alice left")
	f.ledger.expectInAnyOrder("alice ordered in attempt 1", "alice paid in attempt 1", "alice refunded in attempt 1", "alice left in attempt 1")
}

// A stored message, which has only waited for another, loses its connection in its handler and at its commit.
func outageDuringRetry(t *testing.T, f *fixture) {
	bug := f.always(fail, inHandler, "alice paid")
	f.once(disconnect, inHandler, "alice refunded")
	f.once(disconnect, atCommit, "alice refunded")
	f.send("alice paid", "alice refunded")
	f.start("attempts")
	f.awaitSetAside("alice refunded")

	bug.end()
	f.finishRetries()
	require.Contains(t, f.ledger.entries(), "alice refunded in attempt 1")
}

// The broker becomes unreachable during a handler, and ends the worker's session.
func brokerIsUnreachable(_ *testing.T, f *fixture) {
	handler := f.always(hang, inHandler, "alice paid")
	f.send("alice paid", "alice refunded")
	worker := f.start("attempts")
	handler.await()

	f.network.Refuse()
	f.network.Cut()
	f.broker.endSessions()
	handler.end()
	f.send("alice left")
	worker.Await("the worker reports the outage", func() bool {
		return strings.Contains(worker.Output(), "reconnecting") || strings.Contains(worker.Output(), "trying again")
	})
	f.network.Accept()
	f.ledger.expectInAnyOrder("alice paid in attempt 1", "alice refunded in attempt 1", "alice left in attempt 1")
}

// The handler returns ErrOutage more often than a message has immediate attempts, while another message succeeds.
func providerIsDown(_ *testing.T, f *fixture) {
	provider := f.useProvider()
	provider.set("/charge", dropsConnection)
	f.send("alice charged", "alice refunded")
	f.start("attempts")
	provider.awaitCalls("/charge", 2)
	f.send("bob paid")
	f.ledger.awaitCount(1)
	provider.awaitCalls("/charge", 4)

	provider.set("/charge", succeeds)
	f.ledger.expect("bob paid in attempt 1", "alice charged in attempt 1", "alice refunded in attempt 1")
}
