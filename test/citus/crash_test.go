//go:build citus

package citus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/outbox"
)

const (
	crashesPerServer = 10
	perRound         = 40 // messages per crash, and a quarter as many calls of Once and requests each
)

// Guarantee: D7.
func TestCrashes(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f fixture) { require.Equal(t, balanced, crashUnderLoad(t, f, 0, 1, 2)) })
}

// The control shows that the crashes hit the window that two-phase commit closes.
func TestCrashesWithoutTheFix(t *testing.T) {
	f := newFixture(t, false)
	f.removeFix(t)
	require.NotEqual(t, balanced, crashUnderLoad(t, f, 0))
}

// crashUnderLoad crashes the servers in turn while messages, delayed retries, calls of Once and requests
// each book a payment and write an event. It returns the audit.
func crashUnderLoad(t *testing.T, f fixture, servers ...int) string {
	command := strings.Fields(os.Getenv("CITUS_CRASH"))
	if len(command) == 0 {
		t.Skip("not run: CITUS_CRASH is not set")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	slowDownCommits(t, f)
	var calls, events atomic.Int64
	var seen sync.Map
	pay := func(ctx context.Context, tx pgx.Tx, id string) error {
		if err := f.book(ctx, tx, id); err != nil {
			return err
		}
		calls.Add(1)
		return outbox.Writer{Schema: f.Schema}.Write(ctx, tx, outbox.Event{ID: id, Topic: "payments"})
	}
	f.dispatch(t, func(m *consumer.Message) error {
		if _, again := seen.LoadOrStore(m.ID, true); !again {
			events.Add(1)
		}
		return nil
	})
	cfg := f.config(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if strings.HasSuffix(m.ID, "3") && m.Attempt == 1 {
			return errDeclined
		}
		return pay(ctx, tx, m.ID)
	})
	cfg.Workers = 4
	broker, stop := runtest.Start(t, cfg)
	rounds := crashesPerServer * len(servers)
	for round := range rounds {
		broker.Publish(runtest.Messages(perRound)...)
		for _, kind := range []string{"once", "request"} {
			clients.Go(func() {
				for i := range perRound / 4 {
					id := fmt.Sprint(kind, round, "-", i)
					change := func(tx pgx.Tx) error { return pay(ctx, tx, id) }
					for ctx.Err() == nil && f.transactions()[kind](ctx, id, change) != nil {
						syncutil.Sleep(ctx, tick)
					}
				}
			})
		}
		busy := calls.Load() + perRound/2
		require.Eventually(t, func() bool { return calls.Load() >= busy }, timeout, time.Millisecond)
		out, err := exec.CommandContext(ctx, command[0], append(command[1:], strconv.Itoa(servers[round%len(servers)]))...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		clients.Wait()
	}
	require.NoError(t, errors.Join(broker.Drained(ctx), ctx.Err()))
	f.await(t, 0, "%s.failed_messages")
	f.await(t, 0, "%s.outbox")
	stop()
	f.Reset()
	f.await(t, 0, "run_command_on_workers('select count(*) from pg_prepared_xacts') where result <> '0'")
	want := rounds * (perRound + perRound/2)
	assert.EqualValues(t, want, events.Load(), "published events")
	result := f.audit(t, want)
	t.Logf("crashes=%d payments=%d %s", rounds, want, result)
	return result
}

// slowDownCommits makes the data nodes spend 10 ms in each commit, so that crashes often interrupt one.
func slowDownCommits(t *testing.T, f fixture) {
	f.MustExec(t, `create function %s.pause() returns trigger language plpgsql as 'begin perform pg_sleep(0.01); return null; end'`)
	require.NoError(t, pgx.BeginFunc(t.Context(), f.Pool, func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), f.SQL(`set local citus.enable_unsafe_triggers = on`))
		if err == nil {
			_, err = tx.Exec(t.Context(), f.SQL(`create constraint trigger pause after insert on %s.ledger initially deferred for each row execute function %s.pause()`))
		}
		return err
	}))
}
