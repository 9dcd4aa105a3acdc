//go:build unix

package recovery

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

func TestMain(m *testing.M) {
	if cfg := os.Getenv(workerVariable); cfg != "" {
		if err := runWorker(cfg); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	testmain.LeaveToMake()
	testmain.Need("DATABASE_URL", "AMQP_URL", "KAFKA_BROKERS")
	m.Run()
}

// The cost of a message, including its share of a fault.
const (
	maxStatementsPerMessage = 14
	// A run of the handler that fails is rolled back, and its message may be stored and loaded.
	maxStatementsPerFailure = 14
	// Pollers, heartbeats and reconnects depend on time, so a slow machine sends more of them.
	maxStatementsPerSecond = 60
	maxStatementsPerStart  = 300
	// A dispatcher may need a transaction for each event, and polls more often while it is busy.
	maxDispatcherStatementsPerMessage = 14
	maxDispatcherStatementsPerSecond  = 200
)

// cost measures what a service sends to the database from now on.
type cost struct {
	began                                    time.Time
	sent, failedRuns, statements, roundTrips int64
}

func (s *service) costSoFar() cost {
	return cost{time.Now(), s.sent.Load(), s.failedRuns.Load(), s.link.statements.Load(), s.link.roundTrips.Load()}
}

// checkCost asserts a constant number of statements per message, and describes the cost.
func (s *service) checkCost(name string, before cost) string {
	now := s.costSoFar()
	messages := now.sent - before.sent
	failures := now.failedRuns - before.failedRuns
	statements := now.statements - before.statements
	seconds := now.began.Sub(before.began).Seconds()
	limit := messages*maxStatementsPerMessage + failures*maxStatementsPerFailure + int64(seconds*maxStatementsPerSecond) + maxStatementsPerStart
	if s.cfg.Dispatcher {
		limit += messages*maxDispatcherStatementsPerMessage + int64(seconds*maxDispatcherStatementsPerSecond)
	}
	assert.LessOrEqual(s.t, statements, limit, "%s: statements for %d messages and %d failed runs in %.1f s", name, messages, failures, seconds)
	return fmt.Sprintf("%.1f statements and %.1f round trips per message, %d failed runs",
		float64(statements)/float64(messages), float64(now.roundTrips-before.roundTrips)/float64(messages), failures)
}

// TestRecoveryCost sends a fixed number of messages during each fault, and as many while the worker recovers.
func TestRecoveryCost(t *testing.T) {
	t.Parallel()
	all := configurations()
	for _, o := range testmain.Size([]options{all[2], all[7]}, all) {
		t.Run(o.String(), func(t *testing.T) {
			t.Parallel()
			s := newService(t, o, 0)
			traffic := func() {
				for range 10 {
					s.send(10)
					syncutil.Sleep(t.Context(), tick)
				}
			}
			s.startWorker()
			s.send(20)
			s.awaitDrained()
			for _, f := range faults {
				before := s.costSoFar()
				f.inject(s, traffic)
				traffic()
				s.awaitDrained()
				t.Logf("%-16s %s", f.name, s.checkCost(f.name, before))
			}
			s.audit()
		})
	}
}
