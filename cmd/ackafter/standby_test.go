package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// An operator may book a discarded payment by hand, so a failover must not undo a reported discard.
func TestChangeFailsIfStandbyLacksIt(t *testing.T) {
	pgtest.URL(t)
	t.Parallel()
	server := pgtest.StartServer(t, servers.PostgreSQLConfig{
		Settings: map[string]string{"synchronous_standby_names": "*", "synchronous_commit": "local"},
	})
	db := pgtest.On(t, server.URL())
	const careless = "&synchronous_commit=off&client_min_messages=error"
	s := &shell{Fixture: operatortest.New(t, db), t: t,
		env: map[string]string{"DATABASE_URL": server.URL() + careless, "ACKAFTER_SCHEMA": db.Schema}}

	// interrupt ends the command's wait for the standby with the function end, and returns its output.
	interrupt := func(end, line string) string {
		var out strings.Builder
		code := make(chan int, 1)
		go func() {
			code <- run(t.Context(), process{strings.NewReader(`{"cents": 1}`), &out, &out, s.getenv}, strings.Fields(line))
		}()
		require.Eventually(t, func() bool {
			return db.Int(t, "select count("+end+"(pid)) from pg_stat_activity where wait_event = 'SyncRep'") == 0 && len(code) > 0
		}, time.Minute, 10*time.Millisecond)
		assert.Equal(t, 1, <-code, line)
		return out.String()
	}

	for _, end := range []string{"pg_cancel_backend", "pg_terminate_backend"} {
		s.SetAside("billing", operatortest.Payment(end, "{}"), consumer.ReasonPermanent, "no account")
		for _, line := range []string{"retry --yes --before 0s", "retry " + end, "edit --file - " + end, "discard --note why " + end} {
			assert.Contains(t, interrupt(end, "failures "+line), "the change is not confirmed", line)
		}
	}

	db.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, type) values (now() + interval '1 h', 0, 'reminder', 'mail', '')`)
	for _, line := range []string{"pause billing --reason why", "outbox cancel reminder --note why"} {
		assert.Contains(t, interrupt("pg_cancel_backend", line), "may be on the primary alone", line)
	}
}
