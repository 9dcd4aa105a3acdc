//go:build unix

package promises

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// point is a moment in a worker's transaction. A trigger injects the faults there, so the library needs no hook for tests.
type point string

const (
	beforeHandler point = "before the handler"
	inHandler     point = "in the handler"
	atCommit      point = "at the commit"

	settingAside   point = "setting a message aside"
	deletingEvent  point = "deleting a published event"
	storingTick    point = "storing a tick"
	storingWebhook point = "storing a webhook"
	beforeStep     point = "before storing a step"
	storingStep    point = "storing a step"
)

// handlerPoints are the points that every message and request passes.
var handlerPoints = []point{beforeHandler, inHandler, atCommit}

// triggers says when each point is reached. An "after" trigger is deferred until the commit.
var triggers = map[string]point{
	"before insert on %s.processed_messages": beforeHandler,
	"before insert on %s.api_idempotency":    beforeHandler,
	"before insert on %s.ledger":             inHandler,
	"after insert on %s.ledger":              atCommit,
	"after insert on %s.failed_messages":     settingAside,
	"before delete on %s.outbox":             deletingEvent,
	"after insert on %s.outbox_scheduled":    storingTick,
	"after insert on %s.webhook_deliveries":  storingWebhook,
	"before insert on %s.steps":              beforeStep,
	"after insert or update on %s.steps":     storingStep,
}

// action is what a fault does to a transaction.
type action string

const (
	hang       action = "hang"
	fail       action = "fail"
	deadlock   action = "deadlock"
	fillDisk   action = "fill the disk"
	disconnect action = "disconnect"
	onlyCount  action = "count"
)

// A sequence counts the hits of each fault, because a rollback does not undo that.
const faultsSQL = `
create table %s.faults (counter text, point text, subject text, action text, max_hits int);

create function %s.inject() returns trigger language plpgsql security definer as $$
declare
	fault record;
begin
	if tg_when = 'AFTER' and current_setting('synchronous_commit') = 'off' then
		raise 'a crash of PostgreSQL could lose this commit';
	end if;
	for fault in select * from %s.faults where point = tg_name and strpos(coalesce(new, old)::text, subject) > 0 loop
		continue when nextval(fault.counter) > fault.max_hits;
		while fault.action = 'hang' loop
			perform pg_sleep(0.02);
			fault.action = (select action from %s.faults where counter = fault.counter);
		end loop;
		case fault.action
			when 'fail' then raise check_violation;
			when 'deadlock' then raise deadlock_detected;
			when 'fill the disk' then raise disk_full;
			when 'disconnect' then perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60);
			else null;
		end case;
	end loop;
	return coalesce(new, old);
end $$`

func (f *fixture) createTriggers() {
	f.t.Helper()
	f.db.MustExec(f.t, faultsSQL)
	for event, at := range triggers {
		trigger := fmt.Sprintf("trigger %q %s", at, event)
		if strings.HasPrefix(event, "after") {
			trigger = "constraint " + trigger + " initially deferred"
		}
		f.db.MustExec(f.t, "create "+trigger+" for each row execute function %s.inject()")
	}
	f.t.Cleanup(func() { // a transaction that still hangs would keep the schema from being dropped
		ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
		defer cancel()
		_, _ = f.db.Exec(ctx, f.db.SQL("delete from %s.faults")) // a failed test may have left its server stopped
	})
}

// fault is an action at a point.
type fault struct {
	t       *testing.T
	db      *pgtest.DB
	at      point
	counter string
}

// always injects a fault into each transaction that reaches the point with a row that contains subject.
func (f *fixture) always(do action, at point, subject string) fault {
	f.t.Helper()
	return f.inject(do, at, subject, math.MaxInt32)
}

// once is like always, for the first such transaction only.
func (f *fixture) once(do action, at point, subject string) fault {
	f.t.Helper()
	return f.inject(do, at, subject, 1)
}

func (f *fixture) inject(do action, at point, subject string, maxHits int) fault {
	f.t.Helper()
	counter := f.db.Table("hits_" + rand.Text())
	f.db.MustExec(f.t, "create sequence "+counter)
	f.db.MustExec(f.t, "insert into %s.faults values ($1, $2, $3, $4, $5)", counter, at, subject, do, maxHits)
	return fault{t: f.t, db: f.db, at: at, counter: counter}
}

// hits returns how often a transaction has reached the fault.
func (f fault) hits() int {
	f.t.Helper()
	return f.db.Int(f.t, "select case when is_called then last_value else 0 end from "+f.counter)
}

func (f fault) await() {
	f.t.Helper()
	f.awaitHits(1)
}

func (f fault) awaitHits(n int) {
	f.t.Helper()
	poll.Until(f.t, fmt.Sprintf("hit %d of the fault %s", n, f.at), func() bool { return f.hits() >= n })
}

// end removes the fault. A transaction that hangs continues.
func (f fault) end() {
	f.t.Helper()
	f.db.MustExec(f.t, "delete from %s.faults where counter = $1", f.counter)
}

// abort removes the fault, and rolls back a transaction that hangs. PostgreSQL would finish even a killed worker's commit.
func (f fault) abort() {
	f.t.Helper()
	f.db.MustExec(f.t, "update %s.faults set action = $2, max_hits = 0 where counter = $1", f.counter, disconnect)
}

// loseResponse lets a hanging commit of entry succeed, and breaks its connection before the worker learns that.
func (f *fixture) loseResponse(database *faultproxy.Proxy, commit fault, entry string) {
	f.t.Helper()
	commit.await()
	database.Drop(faultproxy.Reply)
	commit.end()
	f.ledger.await(entry)
	database.Cut()
	database.Resume()
}
