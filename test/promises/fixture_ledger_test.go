//go:build unix

package promises

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
)

// book is the effect of every handler.
func book(ctx context.Context, tx pgx.Tx, entry string) error {
	_, err := tx.Exec(ctx, "insert into ledger (entry) values ($1)", entry)
	return err
}

// ledger is the table that book writes. A test uses it to see effects, and to make handlers wait or fail.
type ledger struct {
	t      *testing.T
	db     *pgtest.DB
	locker pgx.Tx
}

func newLedger(t *testing.T, db *pgtest.DB) *ledger {
	t.Helper()
	db.MustExec(t, "create table %s.ledger (position bigint generated always as identity, entry text not null)")
	return &ledger{t: t, db: db}
}

// entries returns the committed entries in order.
func (l *ledger) entries() []string {
	l.t.Helper()
	return query(l.t, l.db, pgx.RowTo[string], "select entry from %s.ledger order by position")
}

func (l *ledger) await(entry string) {
	l.t.Helper()
	poll.Until(l.t, "the entry "+entry, func() bool { return slices.Contains(l.entries(), entry) })
}

func (l *ledger) awaitCount(n int) {
	l.t.Helper()
	poll.Until(l.t, fmt.Sprintf("%d entries", n), func() bool { return len(l.entries()) >= n })
}

// lock makes book wait until unlock is called.
func (l *ledger) lock() {
	l.t.Helper()
	l.locker = begin(l.t, l.db)
	_, err := l.locker.Exec(l.t.Context(), l.db.SQL("lock table %s.ledger in share mode"))
	require.NoError(l.t, err)
}

func (l *ledger) unlock() {
	l.t.Helper()
	require.NoError(l.t, l.locker.Rollback(l.t.Context()))
}

func (l *ledger) awaitBlockedHandler() {
	l.t.Helper()
	poll.Until(l.t, "a handler waits for the ledger", func() bool {
		return l.db.Int(l.t, "select count(*) from pg_locks where relation = '%s.ledger'::regclass and not granted") > 0
	})
}

// reject makes book fail for entry until acceptAll is called.
func (l *ledger) reject(entry string) {
	l.t.Helper()
	l.db.MustExec(l.t, "alter table %s.ledger add constraint rejected check (entry <> $1)", pgx.QueryExecModeSimpleProtocol, entry)
}

func (l *ledger) acceptAll() {
	l.t.Helper()
	l.db.MustExec(l.t, "alter table %s.ledger drop constraint rejected")
}
