package e2e

import (
	"context"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// crashPoint is where a worker is killed while it sets a message aside or retries it.
type crashPoint struct {
	name string
	spec childSpec
	says []string // what the process has printed then, in any order
	// trigger holds the CREATE TRIGGER clauses that block a statement in the server.
	trigger string
	aside   int // expected set-aside messages; -1 if undetermined
	effects int // likewise
}

// A blocked statement is uncommitted. A deferred trigger blocks the commit itself, which the server
// may or may not finish after the process dies.
const (
	atInsert       = "trigger held before insert on %[1]s.failed_messages"
	atInsertCommit = "constraint trigger held after insert on %[1]s.failed_messages deferrable initially deferred"
	atDelete       = "trigger held before delete on %[1]s.failed_messages"
	atDeleteCommit = "constraint trigger held after delete on %[1]s.failed_messages deferrable initially deferred"
)

var crashPoints = []crashPoint{
	{name: "before the commit of SetAside", trigger: atInsert, aside: 0},
	{name: "at the commit of SetAside", trigger: atInsertCommit, aside: -1},
	{name: "after the commit of SetAside", spec: childSpec{HoldAside: true, HoldHandler: true}, says: []string{"aside a", "begun a"}, aside: 1},
	{name: "before the acknowledgement", spec: childSpec{HoldAck: true, HoldHandler: true}, says: []string{"acking a", "begun a"}, aside: 1},
	{name: "in the handler of a retry", spec: childSpec{HoldHandler: true}, says: []string{"begun a"}, aside: 1},
	{name: "before the commit of a retry", trigger: atDelete, aside: -1, effects: -1},
	{name: "at the commit of a retry", trigger: atDeleteCommit, aside: -1, effects: -1},
	{name: "after the commit of a retry", spec: childSpec{HoldRetried: true}, says: []string{"retried a"}, aside: 0, effects: 1},
}

// Guarantee: I4.
func TestSetAsideKilled(t *testing.T) {
	t.Parallel()
	for _, point := range crashPoints {
		t.Run(point.name, func(t *testing.T) {
			t.Parallel()
			fx := newFixture(t)
			fx.q.send("a")
			release := func() {}
			if point.trigger != "" {
				release = fx.holdInServer(point.trigger)
			}
			spec := point.spec
			spec.FailFirst = true
			c := fx.startChild(spec)
			if point.trigger == "" {
				c.expect(point.says...)
			} else {
				poll.Until(t, "held in the server", fx.isHeld)
			}
			c.Kill()
			fx.requireOneOrTheOther(point)
			release()
			poll.Until(t, "the server has noticed", func() bool { return fx.sessionsOfChild() == 0 })
			fx.requireOneOrTheOther(point)
			fx.q.awaitNoConsumer()

			fx.drain()
			fx.q.requireReady(0)
			fx.requireEffects("a")
			require.Zero(t, fx.setAside())
		})
	}
}

// drain runs workers until the killed one's work is done. A delivery in flight at shutdown is requeued
// for the next worker.
func (fx *fixture) drain() {
	fx.t.Helper()
	for range 10 {
		k := fx.start(fx.fastRetryConfig())
		poll.Until(fx.t, "it has taken effect, and nothing is left", func() bool {
			// Expire the lease, which would last until ClaimTimeout.
			fx.db.MustExec(fx.t, "update %s.failed_messages set next_attempt_at = now() where next_attempt_at > now()")
			fx.requireNeverBoth()
			return fx.effects() == 1 && fx.setAside() == 0 && k.held() == 0 && fx.q.ready() == 0
		})
		k.stop()
		if fx.q.ready() == 0 {
			return
		}
	}
}

// holdInServer makes a trigger that waits until release is called.
func (fx *fixture) holdInServer(trigger string) (release func()) {
	fx.t.Helper()
	fx.db.MustExec(fx.t, fmt.Sprintf(`create function %[1]s.hold() returns trigger language plpgsql as $$
		begin perform pg_advisory_xact_lock_shared(%[2]d); return coalesce(new, old); end $$`, fx.db.Schema, fx.lockKey()))
	fx.db.MustExec(fx.t, fmt.Sprintf("create "+trigger+" for each row execute function %[1]s.hold()", fx.db.Schema))
	tx, err := fx.db.Pool.Begin(fx.t.Context())
	require.NoError(fx.t, err)
	_, err = tx.Exec(fx.t.Context(), "select pg_advisory_xact_lock($1)", fx.lockKey())
	require.NoError(fx.t, err)
	fx.t.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // or a failed test would not end
	return func() { require.NoError(fx.t, tx.Rollback(fx.t.Context())) }
}

func (fx *fixture) lockKey() int64 { return int64(crc32.ChecksumIEEE([]byte(fx.db.Schema)) >> 1) }

func (fx *fixture) isHeld() bool {
	return fx.db.Int(fx.t, "select count(*) from pg_locks where locktype = 'advisory' and not granted and objid::bigint = $1", fx.lockKey()) == 1
}

// sessionsOfChild counts the killed process's remaining database sessions.
func (fx *fixture) sessionsOfChild() int {
	return fx.db.Int(fx.t, "select count(*) from pg_stat_activity where application_name = $1", fx.childName())
}

// requireOneOrTheOther checks the message's state right after the crash.
func (fx *fixture) requireOneOrTheOther(point crashPoint) {
	fx.t.Helper()
	fx.requireNeverBoth()
	if point.aside >= 0 {
		require.Equal(fx.t, point.aside, fx.setAside(), "messages set aside")
	}
	if point.effects >= 0 {
		require.Equal(fx.t, point.effects, fx.effects(), "effects")
	}
}

// requireNeverBoth requires that what has taken effect is not set aside, and that
// no effect is there twice.
func (fx *fixture) requireNeverBoth() {
	fx.t.Helper()
	require.Zero(fx.t, fx.db.Int(fx.t, `select count(*) from %s.effects join %s.failed_messages using (message_id)`),
		"messages that have taken effect and are still set aside")
	require.LessOrEqual(fx.t, fx.effects(), 1, "effects")
}
