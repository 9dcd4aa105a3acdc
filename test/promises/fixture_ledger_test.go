//go:build unix

package promises

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// book is the effect of every handler.
func book(ctx context.Context, tx pgx.Tx, entry string) error {
	_, err := tx.Exec(ctx, "insert into ledger (entry) values ($1)", entry)
	return err
}

// ledger is the table that book writes.
type ledger struct {
	t  *testing.T
	db *pgtest.DB
}

// An entry gets a new position at its commit. Otherwise a transaction that hangs would keep its place, even if others
// overtake it. Triggers fire in the order of their names, so this one follows the faults "at the commit".
const ledgerSQL = `
create table %s.ledger (position bigint generated always as identity, entry text not null);

create function %s.renumber() returns trigger language plpgsql as $$
begin
	update %s.ledger set position = default where position = new.position;
	return null;
end $$;

create constraint trigger renumber after insert on %s.ledger initially deferred for each row execute function %s.renumber()`

func newLedger(t *testing.T, db *pgtest.DB) *ledger {
	t.Helper()
	db.MustExec(t, ledgerSQL)
	return &ledger{t: t, db: db}
}

// entries returns the entries in the order of their commits.
func (l *ledger) entries() []string {
	l.t.Helper()
	return query(l.t, l.db, pgx.RowTo[string], "select entry from %s.ledger order by position")
}

func (l *ledger) has(entry string) bool {
	l.t.Helper()
	return slices.Contains(l.entries(), entry)
}

func (l *ledger) await(entry string) {
	l.t.Helper()
	poll.Until(l.t, "the entry "+entry, func() bool { return l.has(entry) })
}

func (l *ledger) awaitCount(n int) {
	l.t.Helper()
	poll.Until(l.t, fmt.Sprintf("%d entries", n), func() bool { return len(l.entries()) >= n })
}

// expect waits for the last of the entries, and requires that the ledger then has exactly these, in this order.
func (l *ledger) expect(entries ...string) {
	l.t.Helper()
	l.await(entries[len(entries)-1])
	require.Equal(l.t, entries, l.entries())
}

// expectInAnyOrder waits for as many entries, and requires that they are these.
func (l *ledger) expectInAnyOrder(entries ...string) {
	l.t.Helper()
	l.awaitCount(len(entries))
	require.ElementsMatch(l.t, entries, l.entries())
}
