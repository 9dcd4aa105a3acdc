//go:build unix

package runbook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// The kinds of work for an order. Work that succeeds cancels the order's expiry.
const (
	healthy   = "healthy"
	failing   = "failing"   // its call, which has a key, never succeeds
	postponed = "postponed" // for ever
	timingOut = "timeout"   // its call has no key, and never gets a response
	uncertain = "uncertain" // its call has no key, and succeeds
	paused    = "paused"    // a healthy command, whose consumer is paused after the restore
	// These succeed in the lost database, and never after the restore.
	failsLater     = "fails-later"
	postponedLater = "postponed-later"
)

// The limits within which an operator finishes.
const (
	maxActions = 10
	maxWaiting = 6 * time.Minute
)

// work is a message, whose ID is its kind and its order.
type work struct {
	kind, order string
	hasTimer    bool
	viaKafka    bool
	ranInBackup bool // otherwise it waits in the backup, or reaches Kafka after it
}

func (w work) id() string { return w.kind + " " + w.order }

func (w work) succeedsAtFirst() bool {
	return w.kind != failing && w.kind != postponed && w.kind != timingOut
}

func randomWork(seed uint64) (all []work) {
	random := rand.New(rand.NewPCG(seed, 0))
	kinds := []string{healthy, failing, postponed, timingOut, uncertain, paused, failsLater, postponedLater}
	hasKafka, hasTimers := seed%2 == 1, seed%4 != 0
	for n := range 4 + random.IntN(8) {
		w := work{kind: kinds[random.IntN(len(kinds))], order: fmt.Sprint("order-", n)}
		w.hasTimer = hasTimers && random.IntN(3) > 0
		w.viaKafka = hasKafka && w.kind != paused && random.IntN(2) == 0
		w.ranInBackup = !w.succeedsAtFirst() && random.IntN(2) == 0
		all = append(all, w)
	}
	return all
}

// mixture is a shop with random work, and an operator who reads only the next action.
type mixture struct {
	*operator
	work     []work
	restored atomic.Bool

	running bool
	actions int
	waited  time.Duration
}

// Guarantee: C13.
func TestEveryRecoveryEnds(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	servers.RequireProgram(t, "pg_dump")
	servers.RequireProgram(t, "pg_restore")
	cli := subprocess.Build(t, "../..", "./cmd/ackafter")
	for seed := range testmain.Size[uint64](4, 40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			m := &mixture{operator: &operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}, work: randomWork(seed)}
			t.Logf("%+v", m.work)
			if seed%2 == 1 {
				m.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
			}
			m.workAndLoseIt(server)
			m.run("ackafter restored --yes")
			if m.count("ackafter.outbox where destination = 'later'") > 0 {
				m.run("ackafter pause later --reason restore")
			}
			m.stop()
			for ended := false; !ended; {
				actions, waited := m.actions, m.waited
				poll.Until(t, "the operator can continue", func() bool {
					ended = m.followNext()
					return ended || m.actions > actions || m.waited > waited
				})
			}

			m.await(0, `ackafter.outbox_scheduled where not exists (select from ackafter.failed_messages
				where lost_call and message_key = convert_to(aggregateid, 'UTF8'))`)
			m.await(0, "ackafter.outbox where destination = 'timers'")
			expired := m.texts("select subject from booked where subject like 'expire %'")
			m.stop()
			for _, w := range m.work {
				if w.succeedsAtFirst() {
					require.NotContains(t, expired, "expire "+w.order, "its timer was canceled by %s", w.kind)
				}
				if w.kind == uncertain {
					require.Equal(t, 1, m.provider.effects[w.id()], w.id())
				}
			}
		})
	}
}

// workAndLoseIt leaves the shop running without consumers, on a database that was restored from a dump.
func (m *mixture) workAndLoseIt(server string) {
	m.start(m.consume)
	m.exec(tables)
	for _, w := range m.work {
		if w.hasTimer {
			m.write(outbox.Event{ID: "expire " + w.order, Destination: "timers", NotBefore: time.Now().Add(time.Hour)})
		}
	}
	if m.topic != nil {
		m.produce("healthy first") // so that the backup has a checkpoint
	}
	m.awaitOutcomes(m.send(func(w work) bool { return w.ranInBackup }))
	if m.topic != nil {
		m.await(1, fmt.Sprint("ackafter.checkpoints where next_offset = ", m.produced))
	}
	m.stop()

	m.start()
	lost := m.send(func(w work) bool { return !w.ranInBackup && !w.viaKafka })
	m.run(`pg_dump --format=custom --file=dump --dbname="$DATABASE_URL"`)
	m.stop()

	m.start(m.consume)
	m.awaitOutcomes(append(lost, m.send(func(w work) bool { return !w.ranInBackup && w.viaKafka })...))
	if m.topic != nil {
		m.awaitLagOfZero()
	}
	m.stop()

	m.restored.Store(true)
	m.url = exampletest.Database(m.t, server)
	m.run(`pg_restore --no-owner --dbname="$DATABASE_URL" dump`)
	m.makeExpiriesDue()
	m.start()
}

// write completes an event whose ID ends with its key.
func (m *mixture) write(e outbox.Event) {
	e.Topic = e.Destination
	e.Key = strings.Fields(e.ID)[1]
	e.Body = []byte(e.ID)
	require.NoError(m.t, pgx.BeginFunc(m.t.Context(), m.app.Pool(), func(tx pgx.Tx) error { return outbox.Write(m.t.Context(), tx, e) }))
}

func (m *mixture) send(selects func(work) bool) (ids []string) {
	for _, w := range m.work {
		switch {
		case !selects(w):
			continue
		case w.viaKafka:
			m.produce(w.id())
		case w.kind == paused:
			m.write(outbox.Event{ID: w.id(), Destination: "later"})
		default:
			m.write(outbox.Event{ID: w.id(), Destination: "commands"})
		}
		ids = append(ids, w.id())
	}
	return ids
}

// awaitOutcomes waits until each message has succeeded or is set aside.
func (m *mixture) awaitOutcomes(ids []string) {
	m.await(len(ids), fmt.Sprintf("ackafter.processed_messages where message_id = any ('{%s}')", strings.Join(ids, ",")))
}

func (m *mixture) consume() {
	store := m.app.Steps()
	var handle consumer.HandlerFunc[pgx.Tx] = func(ctx context.Context, tx pgx.Tx, message *consumer.Message) error {
		kind, order, _ := strings.Cut(message.ID, " ")
		if err := m.attempt(ctx, store.FromContext(ctx), kind, message.ID); err != nil {
			return err
		}
		if kind != "expire" {
			if _, err := outbox.Cancel(ctx, tx, "expire "+order); err != nil {
				return err
			}
		}
		_, err := tx.Exec(ctx, `insert into booked values ($1)`, message.ID)
		return err
	}
	for _, name := range []string{"commands", "later", "timers"} {
		m.app.Consume(ackafter.Consumer{Name: name, Source: m.app.Local(name), Handler: handle})
	}
	if m.topic != nil {
		m.app.Consume(ackafter.Consumer{Name: "shop", Source: m.groupSource(m.topic.Group), Handler: handle})
	}
}

func (m *mixture) attempt(ctx context.Context, scope steps.Scope, kind, id string) (err error) {
	succeed := func(context.Context, string) (string, error) { return "ch_1", m.provider.call(id, "") }
	fail := func(context.Context, string) (string, error) { return "", errors.New("status 503") }
	switch restored := m.restored.Load(); {
	case kind == postponed, kind == postponedLater && restored:
		return consumer.Postpone(time.Minute, 24*time.Hour, errors.New("not in stock"))
	case kind == failing, kind == failsLater && restored:
		_, err = steps.Do(ctx, scope, "provider", fail)
	case kind == failsLater:
		_, err = steps.Do(ctx, scope, "provider", succeed)
	case kind == timingOut:
		_, err = steps.Do(ctx, scope, "provider", fail, steps.WithoutKeys())
	case kind == uncertain:
		_, err = steps.Do(ctx, scope, "provider", succeed, steps.WithoutKeys())
	}
	return err
}

var (
	timedWait   = regexp.MustCompile(`wait (\d+)([smh])`)
	pauseToEnd  = regexp.MustCompile(`end the pause of ([\w/]+)`)
	untimedWait = regexp.MustCompile(`(^|, )wait[ :]|scheduled events and delayed retries wait until it`)
)

// followNext does what the status prints, and reports whether the recovery has ended. The operator can repair nothing.
func (m *mixture) followNext() (ended bool) {
	var report struct {
		Recovery *struct {
			Next       string
			Unfinished []struct{ ID string }
		}
	}
	require.NoError(m.t, json.Unmarshal([]byte(m.run("ackafter status --json || test $? = 3")), &report))
	if report.Recovery == nil {
		return true
	}
	next := report.Recovery.Next
	commands := printedCommand.FindAllStringSubmatch(next, -1)
	switch {
	case strings.HasPrefix(next, "start the workers"):
		if !m.running {
			m.start(m.consume)
			m.running = true
		}
		return false
	case timedWait.MatchString(next):
		m.wait(next)
		return false
	case untimedWait.MatchString(next):
		return false
	case strings.HasPrefix(next, "resolve the uncertain steps"):
		m.run(commands[0][1])
		m.addResultsInPlace()
		m.run(commands[1][1])
	case strings.HasPrefix(next, "run the messages"):
		m.run(commands[0][1])
	case pauseToEnd.MatchString(next):
		m.run("ackafter resume " + pauseToEnd.FindStringSubmatch(next)[1])
	case strings.Contains(next, "have producers resend"):
		for _, message := range report.Recovery.Unfinished {
			m.cancelTimerOf(message.ID)
		}
		m.run(commands[len(commands)-1][1] + " || test $? = 3")
	default:
		require.FailNow(m.t, "the operator does not know what to do", next)
	}
	m.t.Log(next)
	m.actions++
	require.LessOrEqual(m.t, m.actions, maxActions)
	return false
}

// cancelTimerOf cancels the timer of an unfinished message, if the message had succeeded before the restore.
func (m *mixture) cancelTimerOf(id string) {
	for _, w := range m.work {
		if w.id() == id && w.succeedsAtFirst() {
			m.run("ackafter outbox cancel --note paid 'expire " + w.order + "' || test $? = 1")
		}
	}
}

// wait lets the printed time pass for the database, once the workers have nothing to do. It moves the stored times back.
func (m *mixture) wait(next string) {
	const busy = `(select from ackafter.outbox where destination not in (select subscriber_id from ackafter.pauses)
		union all select from ackafter.failed_messages where next_attempt_at <= now() or unfinished > 0) work`
	if m.count(busy) > 0 {
		return
	}
	printed := timedWait.FindStringSubmatch(next)
	period, err := time.ParseDuration(printed[1] + printed[2] + "1" + printed[2]) // the text is rounded down
	require.NoError(m.t, err)
	m.t.Log(next)
	m.waited += period
	require.LessOrEqual(m.t, m.waited, maxWaiting, "the end of the wait keeps moving")
	m.exec(strings.ReplaceAll(`update ackafter.workers set seen_at = seen_at - PERIOD
			where seen_at < (select restored_at from ackafter.checkpoints where subscriber_id = '');
		update ackafter.checkpoints set restored_at = restored_at - PERIOD where subscriber_id = '';
		update ackafter.outbox set created_at = created_at - PERIOD;
		update ackafter.steps set started_at = started_at - PERIOD, busy_until = busy_until - PERIOD;
		update ackafter.failed_messages set failed_at = failed_at - PERIOD, last_failed_at = last_failed_at - PERIOD,
			message_time = message_time - PERIOD, next_attempt_at = next_attempt_at - PERIOD`,
		"PERIOD", fmt.Sprintf("interval '%f seconds'", period.Seconds())))
}
