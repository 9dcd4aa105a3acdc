package compat

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// Each release leaves a backlog and failed steps to the other, which has stood by beside it.
//
// Guarantee: D8.
func TestKeysAndFailedStepsSurviveARollOnRabbitMQ(t *testing.T) {
	t.Parallel()
	amqpURL := servers.RequireShared(t, "AMQP_URL")
	db := pgtest.WithoutFeatures(t)
	db.MustExec(t, `create table %s.plans (id text, plan text); create table %s.calls (id text, key text);
		create table %s.bookings (position serial, id text, key text, n int, worker text);
		insert into %s.plans values ('of old', 'fails'), ('abandoned', 'fails'), ('of current', 'fails')`)
	old, current := buildPrevious(t, "./testdata/payouts"), subprocess.Build(t, ".", "./testdata/payouts")
	publish := newQueue(t, amqpURL, db.Schema)

	sent := 0
	send := func(id, key string) {
		sent++
		publish(amqp.Publishing{MessageId: id, Timestamp: time.Now(), Headers: amqp.Table{"ackafter-key": key}, Body: fmt.Append(nil, sent)})
	}
	sendBacklog := func() {
		for i := range 60 {
			send(fmt.Sprint("m-", sent), fmt.Sprint("account-", i%5))
		}
	}
	await := func(want int, from string) {
		t.Helper()
		poll.Equal(t, from, want, func() int { return db.Int(t, "select count(*) from %s."+from) })
	}
	start := func(program, name string) *subprocess.Process {
		cmd := exec.Command(program, db.Schema, db.Schema, name)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t), "AMQP_URL="+amqpURL)
		worker := subprocess.Start(t, cmd)
		worker.AwaitOutput("app started")
		return worker
	}
	roll := func(from *subprocess.Process, program, name string) *subprocess.Process {
		next := start(program, name)
		next.AwaitOutput("standing by")
		sendBacklog()
		from.Stop()
		sendBacklog()
		db.MustExec(t, "update %s.plans set plan = case id when 'abandoned' then 'gives up' end where id in (select id from %s.calls)")
		db.MustExec(t, "update %s.failed_messages set next_attempt_at = now() where reason = 'failed' and next_attempt_at is not null")
		return next
	}

	worker := start(old, "old")
	send("of old", "account-0")
	send("abandoned", "closed account")
	await(2, "failed_messages")
	worker = roll(worker, current, "current")
	await(sent-1, "bookings")
	await(1, `failed_messages where next_attempt_at is null and error like '%without the steps ["payout"]%'`)

	send("of current", "account-1")
	await(2, "failed_messages")
	worker = roll(worker, old, "old again")
	await(sent-1, "bookings")
	worker.Stop()

	require.Equal(t, 2, db.Int(t, "select count(*) from %s.bookings where (id, worker) in (('of old', 'current'), ('of current', 'old again'))"))
	require.Equal(t, sent-1, db.Int(t, "select count(distinct id) from %s.bookings where id <> 'abandoned'"))
	require.Equal(t, sent, db.Int(t, "select count(distinct key) from %s.calls"), "each message has one idempotency key")
	require.Zero(t, db.Int(t, "select count(*) from (select n < lag(n) over (partition by key order by position) as late from %s.bookings) b where late"))
}

// newQueue declares a queue for the test, and returns a function that publishes to it.
func newQueue(t *testing.T, url, name string) func(amqp.Publishing) {
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	ch, err := conn.Channel()
	require.NoError(t, err)
	_, err = ch.QueueDeclare(name, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := ch.QueueDelete(name, false, false, false)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	})
	return func(p amqp.Publishing) {
		p.DeliveryMode = amqp.Persistent
		require.NoError(t, ch.PublishWithContext(t.Context(), "", name, false, false, p))
	}
}
