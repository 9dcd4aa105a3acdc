package inbox_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/runtest"
)

const namedAccounts = "create table %s.accounts as select unnest(array['one', 'two', 'two']) as id, 0 as balance"

func TestQueueOneCountsRowsOfAnyStatement(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, namedAccounts)
	const update = "update %s.accounts set balance = balance + 1 where id = @id"
	forms := []string{update, update + ";\n", "/* a */ " + update + " -- b", update + "; -- b", update + " RETURNING id", "with x as (select) " + update}
	for _, form := range forms {
		for id, want := range map[string]error{"none": pgx.ErrNoRows, "one": nil, "two": pgx.ErrTooManyRows} {
			_, err := b.process(func(_ context.Context, tx pgx.Tx, _ []*consumer.Message) error {
				return inbox.QueueOne(tx, b.SQL(form), pgx.NamedArgs{"id": id})
			}, message(form+id, ""))
			require.ErrorIs(t, err, want, form)
			require.NotErrorIs(t, err, consumer.ErrOutage)
		}
	}
	require.Equal(t, len(forms), b.Int(t, "select sum(balance) from %s.accounts"))
	require.Equal(t, len(forms), b.Processed(t))
}

// Guarantee: C7.
func TestQueueOneFailsOnlyItsMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	b.MustExec(t, namedAccounts)
	for i, size := range []int{1, 4, 30} { // checked by the server, and by the client
		ms := runtest.Messages(30)
		for _, m := range ms {
			m.Type = "one"
		}
		ms[6].Type, ms[21].Type = "none", "two"
		runtest.Drain(t, consumer.Config[pgx.Tx]{Inbox: b.Inbox, MaxBatch: size,
			Handler: consumer.HandlerFunc[pgx.Tx](func(_ context.Context, tx pgx.Tx, m *consumer.Message) error {
				assert.True(t, m.Attempt == 1 || m.Type != "one", "a valid message was blamed")
				return inbox.QueueOne(tx, b.SQL("update %s.accounts set balance = balance + 1 where id = $1"), m.Type)
			})}, ms...)
		require.Equal(t, 28*(i+1), b.Int(t, "select sum(balance) from %s.accounts"))
		require.Equal(t, 2*(i+1), b.Int(t, "select count(*) from %s.failed_messages where error ~ 'changed [02] rows instead of one'"))
	}
}
