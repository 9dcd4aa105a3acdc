package compat

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/outbox"
)

// Each replica starts while the other release has calls in flight. The previous release declares a restore, and this
// one ends the recovery, so the workers of both must hold the timer in between.
//
// Guarantee: D8.
func TestRollWithCallsInFlightAndAnOpenRecovery(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	db.MustExec(t, "create table %s.payments (order_id text, receipt text)")
	old, oldCLI := buildPrevious(t, "./testdata/calls"), buildPrevious(t, "./cmd/ackafter")
	current, currentCLI := subprocess.Build(t, ".", "./testdata/calls"), subprocess.Build(t, root, "./cmd/ackafter")

	var responses sync.RWMutex // locked while the provider withholds them
	var calls atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		responses.RLock()
		defer responses.RUnlock()
		fmt.Fprint(w, r.Header.Get("Idempotency-Key"))
	}))
	t.Cleanup(provider.Close)

	startReplica := func(program string) *subprocess.Process {
		cmd := exec.Command(program, db.Schema, provider.URL)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t))
		replica := subprocess.Start(t, cmd)
		replica.AwaitOutput("app started")
		return replica
	}
	var sent int
	send := func(at time.Time) {
		sent++
		order := strconv.Itoa(sent)
		event := outbox.Event{Destination: "orders", Topic: "orders", Key: order, Body: []byte(strconv.Quote(order)), NotBefore: at}
		require.NoError(t, pgx.BeginFunc(t.Context(), db.Pool, func(tx pgx.Tx) error {
			return outbox.Writer{Schema: db.Schema}.Write(t.Context(), tx, event)
		}))
	}
	booked := func() int { return db.Int(t, "select count(*) from %s.payments") }
	roll := func(from *subprocess.Process, program string) *subprocess.Process {
		responses.Lock()
		respond := sync.OnceFunc(responses.Unlock)
		defer respond()
		for range 10 {
			send(time.Time{})
		}
		poll.Until(t, "the calls are in flight", func() bool { return calls.Load() >= int64(sent-1) })
		to := startReplica(program)
		respond()
		from.Stop()
		poll.Equal(t, "the bookings", sent-1, booked)
		return to
	}

	replica := startReplica(old)
	send(time.Now().Add(time.Hour))
	run(t, db, oldCLI, "restored", "--yes")
	db.MustExec(t, "update %s.outbox_scheduled set not_before = now()")
	roll(roll(replica, current), old)
	require.Equal(t, 1, db.Int(t, "select count(*) from %s.outbox_scheduled"), "the held timers")

	run(t, db, currentCLI, "restored", "--done", "--yes")
	poll.Equal(t, "the bookings, with that of the timer", sent, booked)
	require.Equal(t, sent, db.Int(t, "select count(distinct order_id) from %s.payments"))
	require.EqualValues(t, sent, calls.Load())
}
