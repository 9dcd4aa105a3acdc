package e2e

import (
	"context"
	"log"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// intervalVariable makes the test binary run periodicService.
const intervalVariable = "ACKAFTER_E2E_INTERVAL"

// periodicService runs the job "steady" every second, and the job "changed" at the given interval.
func periodicService(interval string) error {
	changed, err := time.ParseDuration(interval)
	if err != nil {
		return err
	}
	ctx := context.Background()
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Keep: 30 * 24 * time.Hour})
	if err != nil {
		return err
	}
	for name, interval := range map[string]time.Duration{"steady": time.Second, "changed": changed} {
		app.Every(ackafter.Periodic{Name: name, Consumer: "jobs", Interval: interval, CatchUp: time.Hour,
			Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
				log.Print("handling a tick")
				return inbox.ExecOne(ctx, tx, "insert into public.ticks (job, second) select $1, $2 from pg_sleep(0.05)", name, tick.At.Unix())
			})})
	}
	return app.Run(ctx)
}

// Guarantee: E8.
func TestPeriodicTicksSurviveKillsAnOutageAndARollback(t *testing.T) {
	testmain.SkipUnlessFull(t) // TestOneEffectPerTick also kills replicas, and package periodic tests changed calendars
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{})
	db := pgtest.DB{Pool: pgtest.Pool(t, server.URL())}
	defer db.Close()
	db.MustExec(t, "create table public.ticks (n serial, job text, second int8)")

	var replicas [3]*subprocess.Process
	start := func(i int, interval string) {
		replicas[i] = subprocess.Start(t, subprocess.Self(t, "DATABASE_URL="+server.URL(), intervalVariable+"="+interval))
		replicas[i].AwaitOutput("app started")
	}
	// deploy kills a replica that has begun a tick, and then further ones in turn. That leaves each tick below CrashLimit.
	deploy := func(interval string) {
		busy := awaitBusyReplica(t, replicas[:])
		for n := range 4 {
			i := (busy + n) % len(replicas)
			replicas[i].Kill()
			start(i, interval)
		}
	}
	// awaitTicks waits for the ticks of the next seconds, and returns the first of those seconds.
	awaitTicks := func(seconds int64) int64 {
		next := time.Now().Unix() + 1
		poll.Until(t, "both jobs have caught up", func() bool {
			return db.Int(t, "select count(distinct job) from public.ticks where second >= $1", next+seconds-1) == 2
		})
		return next
	}
	count := func(condition string, args ...any) int {
		const steps = "select *, second - lag(second) over (partition by job order by n) as step from public.ticks"
		return db.Int(t, "select count(*) from ("+steps+") t where "+condition, args...)
	}

	for i := range replicas {
		start(i, "2s")
	}
	deploy("2s")
	awaitTicks(1)
	deploy("1s")
	changedAt := awaitTicks(2)

	require.NoError(t, server.Kill(t.Context()))
	for _, replica := range replicas {
		replica.AwaitOutput("cannot write periodic ticks")
	}
	require.NoError(t, server.Start(t.Context()))
	db.Reset()
	deploy("1s")
	lastChanged := awaitTicks(1)

	deploy("2s")
	rolledBackAt := awaitTicks(1)
	deploy("2s")
	awaitTicks(2)

	t.Logf("%d ticks", count("true"))
	require.Zero(t, count("job = 'steady' and step <> 1"), "ticks were lost, doubled or reordered")
	require.Zero(t, count("job = 'changed' and step <> 1 and (step <> 2 or mod(second, 2) = 1)"), "ticks of both calendars")
	require.Zero(t, count("job = 'changed' and step <> 1 and second > $1 and second <= $2", changedAt, lastChanged), "ticks of the new calendar")
	require.Zero(t, count("job = 'changed' and mod(second, 2) = 1 and second >= $1", rolledBackAt), "ticks after the rollback")
	require.Zero(t, db.Int(t, "select count(*) from ackafter.failed_messages"))
}

// awaitBusyReplica returns the index of the next replica that begins a tick.
func awaitBusyReplica(t *testing.T, replicas []*subprocess.Process) int {
	seen := map[*subprocess.Process]int{}
	for _, replica := range replicas {
		seen[replica] = len(replica.Output())
	}
	var busy int
	poll.Until(t, "a replica begins a tick", func() bool {
		busy = slices.IndexFunc(replicas, func(p *subprocess.Process) bool { return strings.Contains(p.Output()[seen[p]:], "handling a tick") })
		return busy >= 0
	})
	return busy
}
