//go:build unix

package runbook

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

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
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// replicated is a shop with two replicas, whose provider has no idempotency keys. "settle" pays an order.
type replicated struct {
	*operator
	second *shop
	// timesOut loses the responses of calls, and dropsCalls also their effects.
	timesOut, dropsCalls atomic.Bool
}

// The dump has an uncertain payment whose order is due to expire, a failed command, and the due expiry of an unpaid
// order. One more payment is lost. The operator knows only what the status prints.
//
// Guarantee: C13.
func TestFollowingTheNextActionEndsARecovery(t *testing.T) {
	t.Parallel()
	server := pgtest.URL(t)
	servers.RequireProgram(t, "pg_dump")
	servers.RequireProgram(t, "pg_restore")
	cli := subprocess.Build(t, "../..", "./cmd/ackafter")
	for name, hasCalls := range map[string]bool{"the provider has the calls": true, "the provider has none": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &replicated{operator: &operator{shop: newShop(t, server), cli: cli, directory: t.TempDir()}}
			r.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
			r.timesOut.Store(true)
			r.dropsCalls.Store(!hasCalls)
			r.workAndLoseIt(server)

			r.timesOut.Store(false)
			r.dropsCalls.Store(false)
			r.run("ackafter restored --yes")
			poll.Until(t, "the recovery ends", r.followNext)

			r.await(1, "booked")
			r.await(0, "ackafter.outbox_scheduled")
			require.Equal(t, 1, r.rounds)
			require.Equal(t, []string{"expire unpaid"}, r.texts("select subject from booked"))
			require.ElementsMatch(t, []string{"uncertain", "lost"}, r.texts("select id from orders where paid"))
			require.Equal(t, []string{"reject broken"}, r.texts("select message_id from ackafter.failed_messages"))
			r.stopBoth()
			require.Equal(t, map[string]int{"settle uncertain": 1, "settle lost": 1}, r.provider.effects)
		})
	}
}

// workAndLoseIt leaves the shop stopped, with a database that was restored from a dump.
func (r *replicated) workAndLoseIt(server string) {
	r.startBoth()
	r.exec(tables)
	r.produce("place uncertain", "place lost", "place unpaid", "settle uncertain", "defer broken")
	r.awaitStopped(2)
	r.await(1, "ackafter.checkpoints where next_offset = 5")
	r.run(`pg_dump --format=custom --file=dump --dbname="$DATABASE_URL"`)

	r.produce("settle lost")
	r.awaitStopped(3)
	r.awaitLagOfZero()
	r.stopBoth()

	r.url = exampletest.Database(r.t, server)
	r.run(`pg_restore --no-owner --dbname="$DATABASE_URL" dump`)
	r.makeExpiriesDue() // time has passed
	r.onStoppedDatabase("update ackafter.steps set busy_until = now()")
}

// awaitStopped waits until n messages require action. If the second replica's rebalance delivers a payment again, that
// first waits 90 s for its earlier call, so awaitStopped lets that time pass.
func (r *replicated) awaitStopped(n int) {
	poll.Equal(r.t, "the messages that require action", n, func() int {
		r.exec(`with waiting as (
			update ackafter.failed_messages set next_attempt_at = now() where error like '%may still take effect' and unfinished = 0
			returning message_id)
		update ackafter.steps set busy_until = now() where scope_id in (table waiting)`)
		return len(r.texts("select message_id from ackafter.failed_messages where next_attempt_at is null"))
	})
}

var printedCommand = regexp.MustCompile("`(ackafter [^`]+)`")

// followNext does what the status prints, and reports whether the recovery has ended.
func (r *replicated) followNext() (ended bool) {
	report := r.run("ackafter status || test $? = 3")
	if !strings.HasPrefix(report, "A recovery is open") {
		return true
	}
	next, _, _ := strings.Cut(strings.SplitN(report, "\nNext: ", 2)[1], "\n")
	commands := printedCommand.FindAllStringSubmatch(next, -1)
	switch {
	case strings.HasPrefix(next, "start the workers"):
		if r.second == nil {
			r.startBoth()
		}
	case strings.HasPrefix(next, "wait"), strings.Contains(next, "scheduled events and delayed retries wait until it"):
	case strings.HasPrefix(next, "resolve the uncertain steps") && !r.hasBothPayments():
	case strings.HasPrefix(next, "resolve the uncertain steps"):
		require.Len(r.t, commands, 2)
		r.run(commands[0][1])
		r.addResultsInPlace()
		require.Contains(r.t, r.run(commands[1][1]), "Steps resolved: 2. Messages queued for retry: 2.")
		r.rounds++
	case strings.HasPrefix(next, "have producers resend"):
		r.run(commands[len(commands)-1][1] + " || test $? = 3")
	default:
		require.FailNow(r.t, "the operator does not know what to do", next)
	}
	return false
}

// hasBothPayments reports whether the rewind has set the lost payment aside. The status names the first payment before that,
// and this operator waits, to resolve both from one list.
func (r *replicated) hasBothPayments() bool {
	stopped := r.texts("select message_id from ackafter.failed_messages where next_attempt_at is null and message_id like 'settle%'")
	return len(stopped) == 2 && strings.Contains(r.run("ackafter steps --resolvable --json"), "settle lost")
}

// addResultsInPlace is addResults for an operator who changes nothing else in the file.
func (o *operator) addResultsInPlace() {
	file := filepath.Join(o.directory, "calls.json")
	text, err := os.ReadFile(file)
	require.NoError(o.t, err)
	var list struct{ Rows []map[string]any }
	require.NoError(o.t, json.Unmarshal(text, &list))
	for _, row := range list.Rows {
		if o.provider.has(row["id"].(string)) {
			row["result"] = "ch_1"
		}
	}
	text, err = json.Marshal(list)
	require.NoError(o.t, err)
	require.NoError(o.t, os.WriteFile(file, text, 0o600))
}

func (r *replicated) startBoth() {
	r.start(func() { r.register(r.shop) })
	r.second = &shop{t: r.t, url: r.url, topic: r.topic}
	r.second.start(func() { r.register(r.second) })
}

func (r *replicated) stopBoth() {
	r.second.stop()
	r.second = nil
	r.stop()
}

func (r *replicated) register(replica *shop) {
	store := replica.app.Steps()
	var handle consumer.HandlerFunc[pgx.Tx] = func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		subject := string(m.Body)
		switch verb, order, _ := strings.Cut(subject, " "); verb {
		case "place":
			return changeOrder(ctx, tx, verb, order)
		case "defer":
			return outbox.Write(ctx, tx, command("reject "+order, "reject "+order))
		case "reject":
			return consumer.Permanent(errors.New("no such customer"))
		case "settle":
			call := func(context.Context, string) (string, error) { return "ch_1", r.call(subject) }
			if _, err := steps.Do(ctx, store.FromContext(ctx), "provider", call, steps.WithoutKeys()); err != nil {
				return err
			}
			return changeOrder(ctx, tx, "pay", order)
		}
		_, err := tx.Exec(ctx, `insert into booked values ($1)`, subject)
		return err
	}
	replica.app.Consume(ackafter.Consumer{Name: "shop", Source: replica.groupSource(r.topic.Group), Handler: handle})
	replica.app.Consume(ackafter.Consumer{Name: "commands", Source: replica.app.Local("orders"), Handler: handle})
}

func (r *replicated) call(subject string) (err error) {
	if !r.dropsCalls.Load() {
		err = r.provider.call(subject, "")
	}
	if r.timesOut.Load() {
		return errors.New("timeout")
	}
	return err
}
