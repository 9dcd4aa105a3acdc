package calls

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/steps"
)

// schemaVariable makes the test binary a worker that a poison message kills.
const schemaVariable = "ACKAFTER_CALLS_SCHEMA"

const (
	suspects   = 27
	crashLimit = 4 // so each crash divides the concurrency by three
)

func isCrashingWorker() bool { return os.Getenv(schemaVariable) != "" }

// runCrashingWorker handles redeliveries of all messages. The call of the first one prints how many are running
// beside it, once no further one begins, and then kills the process. No other call ends before that.
func runCrashingWorker() {
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	schema := os.Getenv(schemaVariable)
	pool := must(pgxpool.New(ctx, os.Getenv("DATABASE_URL")))
	store := must(steps.New(pool, steps.Config{Schema: schema}))
	expected := int32(must(strconv.Atoi(os.Getenv("EXPECTED_CALLS"))))
	var running atomic.Int32
	call := func(ctx context.Context, id string) (string, error) {
		running.Add(1)
		switch {
		case expected == 0:
			return "receipt", nil
		case id == "0":
			poll.Within(poll.Timeout, func() bool { return running.Load() >= expected })
			fmt.Println("calls at the crash:", running.Load())
			_ = must(os.FindProcess(os.Getpid())).Kill()
		}
		<-ctx.Done()
		return "", ctx.Err()
	}
	source := memory.New()
	for i := range suspects {
		source.Publish(&consumer.Message{ID: strconv.Itoa(i)})
	}
	runner := must(consumer.New(config{
		Subscriber: subscriber, Source: redelivering{source}, Inbox: must(inbox.NewWithConfig(pool, inbox.Config{Schema: schema})),
		ConcurrentCalls: suspects, Workers: 1, CrashLimit: crashLimit,
		Handler: handler(func(ctx context.Context, _ pgx.Tx, m *consumer.Message) error {
			_, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, _ string) (string, error) { return call(ctx, m.ID) })
			return err
		}),
	}))
	log.Fatal(runner.Run(ctx))
}

// redelivering makes the runner treat each message as a redelivery.
type redelivering struct{ consumer.Source }

func (s redelivering) Unwrap() consumer.Source { return s.Source }

func (redelivering) Traits() consumer.Traits { return consumer.Traits{RedeliveryUnknown: true} }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Guarantee: S19.
func TestCrashLoopNarrowsToThePoisonMessage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	start := func(expectedCalls int) *subprocess.Process {
		f.db.MustExec(t, "update %s.steps set released_until = now()") // as after CallTimeout
		return subprocess.Start(t, subprocess.Self(t, schemaVariable+"="+f.db.Schema, "DATABASE_URL="+pgtest.URL(t),
			fmt.Sprint("EXPECTED_CALLS=", expectedCalls)))
	}
	for _, calls := range []int{27, 9, 3, 1} {
		worker := start(calls)
		require.Error(t, worker.Wait())
		require.Contains(t, worker.Output(), fmt.Sprintln("calls at the crash:", calls))
	}
	start(0)
	poll.Equal(t, "the settled messages", suspects, func() int { return f.count("processed_messages") })
	require.Equal(t, "0 crash", f.text("select string_agg(message_id || ' ' || reason, ', ') from %s.failed_messages"))
}

// Both deliveries are redeliveries, so the copy finds the crash marker of the running original.
//
// Guarantee: S19.
func TestWaitingCopyIsNoCrash(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	oneCrash := func(c *config) {
		c.CrashLimit = 1
		c.Source = redelivering{c.Source}
	}
	r := f.newReplica()
	r.start(r.charge, oneCrash)
	r.send("a")
	f.awaitCalls(1)
	other := f.newReplica()
	other.start(other.charge, oneCrash)
	other.send("a")
	other.awaitWaits(2)
	f.respond()
	other.awaitSettled()
	f.expectBookings("a")
	require.Zero(t, f.count("failed_messages"))
}
