package rabbitmq_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// ledger is a service on PostgreSQL. It records each message as a row without a unique constraint, so that a
// duplicate effect would be visible.
type ledger struct {
	*client
	db   *pgtest.DB
	sent int
}

func newLedger(t *testing.T, arguments amqp.Table) *ledger {
	return newLedgerAt(t, brokerURL(t), arguments)
}

func newLedgerAt(t *testing.T, url string, arguments amqp.Table) *ledger {
	l := &ledger{client: newClient(t, url, arguments), db: pgtest.New(t)}
	l.db.MustExec(t, "create table %s.effects (place bigserial, replica text, key text, n int)")
	return l
}

// add sends n messages that have one of that many keys, or none if keys is zero.
func (l *ledger) add(n, keys int) {
	ps := make([]amqp.Publishing, n)
	for i := range ps {
		l.sent++
		ps[i] = amqp.Publishing{MessageId: fmt.Sprint(l.sent)}
		if keys > 0 {
			ps[i].Headers = amqp.Table{"ackafter-key": fmt.Sprint("account-", l.sent%keys)}
		}
	}
	l.sendAll(ps...)
}

// replica returns a runner whose handlers wait until open is closed. If open is nil, they do not wait.
func (l *ledger) replica(name string, source consumer.Source, open <-chan struct{}, changes ...func(*consumer.Config[pgx.Tx])) *consumer.Runner[pgx.Tx] {
	pool := pgtest.Pool(l.t, pgtest.URL(l.t))
	l.t.Cleanup(pool.Close)
	in, err := inbox.NewWithConfig(pool, inbox.Config{Schema: l.db.Schema})
	require.NoError(l.t, err)
	book := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if open != nil {
			select {
			case <-open:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return inbox.ExecOne(ctx, tx, l.db.SQL("insert into %s.effects (replica, key, n) values ($1, $2, $3)"), name, string(m.Key), m.ID)
	}
	config := consumer.Config[pgx.Tx]{
		Subscriber: "billing", Source: source, Inbox: in, Handler: consumer.HandlerFunc[pgx.Tx](book), Logger: slog.New(slog.DiscardHandler),
	}
	for _, change := range changes {
		change(&config)
	}
	runner, err := consumer.New(config)
	require.NoError(l.t, err)
	return runner
}

func (l *ledger) awaitEffects() {
	l.t.Helper()
	poll.Equal(l.t, "every message has taken effect", l.sent, func() int { return l.db.Int(l.t, "select count(distinct n) from %s.effects") })
}

// audit verifies that every message takes effect once, in the order of its key.
func (l *ledger) audit() {
	l.t.Helper()
	l.awaitEffects()
	require.Equal(l.t, l.sent, l.db.Int(l.t, "select count(*) from %s.effects"))
	require.Zero(l.t, l.db.Int(l.t, `select count(*) from
		(select key, n, lag(n) over (partition by key order by place) as previous from %s.effects) e where key <> '' and n < previous`))
}
