//go:build unix

package runbook

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/outbox"
)

// busyKeys is the number of parcels, and of customers, that have both lost and later messages.
const busyKeys = 5

// inFlight is the message whose call is in progress when the database is lost.
const inFlight = "payout hal"

// blockedPayout is set aside behind a failed message. It is older than the restore, so its step is then uncertain.
const blockedPayout = "payout parcel-0"

var (
	lostFromQueue = slices.Concat(lostMessages, forBusyKeys("scan parcel-%d 1", "move customer-%d 1"))
	duringOutage  = append(forBusyKeys("scan parcel-%d 2", "move customer-%d 2", "scan parcel-%d 3"), blockedPayout)
	afterResend   = forBusyKeys("scan parcel-%d 4")
)

func forBusyKeys(formats ...string) (subjects []string) {
	for _, format := range formats {
		for i := range busyKeys {
			subjects = append(subjects, fmt.Sprintf(format, i))
		}
	}
	return subjects
}

// queue is a quorum queue that exists during a test.
type queue struct {
	t         *testing.T
	url, name string
	channel   *amqp.Channel
}

func newQueue(t *testing.T) *queue {
	q := &queue{t: t, url: servers.RequireShared(t, "AMQP_URL"), name: "runbook-" + rand.Text()}
	conn, err := amqp.Dial(q.url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	q.channel, err = conn.Channel()
	require.NoError(t, err)
	_, err = q.channel.QueueDeclare(q.name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := q.channel.QueueDelete(q.name, false, false, false)
		require.NoError(t, err)
	})
	return q
}

// send publishes each subject, as its own ID.
func (q *queue) send(subjects ...string) {
	for _, subject := range subjects {
		require.NoError(q.t, q.channel.PublishWithContext(q.t.Context(), "", q.name, false, false, amqp.Publishing{
			MessageId: subject,
			Timestamp: time.Now().Add(-longAgo),
			Headers:   amqp.Table{"ackafter-key": strings.Fields(subject)[1]},
			Body:      []byte(subject),
		}))
	}
}

// event returns an event that the default destination publishes to q.
func (q *queue) event(subject string) outbox.Event {
	return outbox.Event{ID: subject, Topic: q.name, Key: strings.Fields(subject)[1], Body: []byte(subject)}
}

// consumeQueue returns the part that reads q, which may be nil.
func (s *shop) consumeQueue(q *queue) func() {
	return func() {
		if q != nil {
			s.app.Consume(ackafter.Consumer{Name: "queue", Source: rabbitmq.Queue(q.url, q.name), Handler: s.handler()})
		}
	}
}

// awaitReceived waits until each of subjects is processed or set aside.
func (s *shop) awaitReceived(subjects []string) {
	s.t.Helper()
	s.await(len(subjects), "ackafter.processed_messages where message_id in ('"+strings.Join(subjects, "', '")+"')")
}

// loseDatabaseUnderTraffic makes the database unavailable during a call. Producers go on sending.
func (s *shop) loseDatabaseUnderTraffic(server string) {
	s.queue.send(inFlight)
	poll.Until(s.t, "the call is in progress", func() bool { return s.provider.has(inFlight) })
	name := s.app.Pool().Config().ConnConfig.Database
	admin := pgtest.Pool(s.t, server)
	defer admin.Close()
	_, err := admin.Exec(s.t.Context(), "alter database "+name+" allow_connections false")
	require.NoError(s.t, err)
	poll.Until(s.t, "the database has no connections", func() bool {
		tag, err := admin.Exec(s.t.Context(), "select pg_terminate_backend(pid) from pg_stat_activity where datname = $1", name)
		require.NoError(s.t, err)
		return tag.RowsAffected() == 0
	})
	close(s.databaseLost)
	s.queue.send(duringOutage...)
}

// prepareOtherBroker books the calls without keys that the queue's messages have made, and imports their IDs.
func (o *operator) prepareOtherBroker() {
	require.Contains(o.t, section(o.t, "Other brokers"), "(existing-service.md#importing-processed-ids)")
	importIDs := codeBlocks("sql", sectionOf(o.t, "existing-service.md", "Importing processed IDs"))[0]
	var called []string
	for _, subject := range slices.Concat(lostFromQueue, []string{inFlight}) {
		if strings.HasPrefix(subject, "payout") && o.provider.has(subject) {
			called = append(called, subject)
		}
	}
	o.start() // without workers
	o.exec("insert into booked select unnest($1::text[])", called)
	o.exec("with your_processed_ids (id) as (select unnest($1::text[])) "+strings.ReplaceAll(importIDs, "billing", "queue"), called)
	o.started = o.now()
	o.stop()
}

func (o *operator) resendMessages() {
	if o.temporaryQueue != nil {
		o.resendToTemporaryQueue()
		return
	}
	o.awaitReceived(duringOutage)
	resent := o.now()
	o.queue.send(lostFromQueue...)
	o.queue.send(afterResend...)
	o.awaitReceived(slices.Concat(lostFromQueue, afterResend))
	require.Zero(o.t, o.count("parcels"), "later messages block the resent ones")
	o.unblockKeys("queue", resent, afterResend)
}

func (o *operator) resendToTemporaryQueue() {
	require.Contains(o.t, section(o.t, "Other brokers"), "on a temporary queue")
	o.temporaryQueue.send(lostFromQueue...)
	o.queue.send(afterResend...)
	o.awaitReceived(lostFromQueue)
	o.stop()
	o.start(o.consumeCommands, o.consumeQueue(o.queue))
	o.awaitReceived(slices.Concat(duringOutage, afterResend))
}

// unblockKeys follows "Blocked messages". inOrder has the IDs of the later messages, if a key has several.
func (o *operator) unblockKeys(subscriber, resent string, inOrder []string) {
	blocks := shellBlocks(strings.ReplaceAll(section(o.t, "Blocked messages"), "billing", subscriber))
	require.Len(o.t, blocks, 2)
	resume, retry, _ := strings.Cut(blocks[1], "\n")
	times := fmt.Sprintf("STARTED=%s RESENT=%s NOW=%s\n", o.started, resent, o.now())

	o.run(times + blocks[0])
	for _, id := range inOrder {
		o.run("ackafter failures discard '" + id + "' --note restore")
		o.run("ackafter failures restore '" + id + "'")
	}
	o.run(resume)
	isFree := func() bool { return o.count("ackafter.failed_messages") == 0 }
	poll.Until(o.t, "the keys are free", func() bool {
		o.run(times + retry)
		o.resolveUncertainSteps()
		return poll.Within(time.Second, isFree)
	})
}

// now returns the database's time, as the CLI accepts it.
func (o *operator) now() string {
	var now time.Time
	require.NoError(o.t, o.app.Pool().QueryRow(o.t.Context(), "select now()").Scan(&now))
	return now.UTC().Format(time.RFC3339Nano)
}
