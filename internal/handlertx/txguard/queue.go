package txguard

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
)

// queuedStatement is a statement that has not been sent yet.
type queuedStatement struct {
	m      *consumer.Message // the message that queued it; nil outside a batch
	sql    string
	args   []any
	oneRow bool // it must change exactly one row
}

var (
	errNotGuarded = errors.New("inbox: Queue needs the transaction that the handler was given")
	errCopy       = errors.New("inbox: Queue cannot send COPY, whose rows pgx sends by themselves: use tx.CopyFrom")
)

// Queue holds a statement back until the next statement or the commit; see inbox.Queue.
func Queue(tx pgx.Tx, sql string, args ...any) error { return enqueue(tx, sql, args, false) }

// QueueOne is like Queue, but the statement must change exactly one row.
func QueueOne(tx pgx.Tx, sql string, args ...any) error { return enqueue(tx, sql, args, true) }

func enqueue(tx pgx.Tx, sql string, args []any, oneRow bool) error {
	t, ok := tx.(*handlerTx)
	if !ok {
		return errNotGuarded
	}
	if err := t.scope.guard.rules.CheckStatement(context.Background(), sql); err != nil {
		return err
	}
	if err := t.admit(sql); err != nil {
		return err
	}
	if sqlscan.StartsWith(sql, "copy") && !sqlscan.IsNameWithArguments(sql, args) {
		err := blamed(t.scope.m, errCopy)
		t.scope.guard.markRollbackOnly(err)
		return err
	}
	if err := t.scope.inspectSQL(sql, args); err != nil {
		return err
	}
	if err := t.scope.enter(); err != nil {
		return err
	}
	sql, _ = t.scope.guard.path.label(sql, args)
	t.scope.guard.queue(queuedStatement{t.scope.m, sql, args, oneRow})
	return t.scope.leave(nil)
}

// batchablePrefix returns how many statements can share a round trip. pgx prepares all of them before
// the first runs, so a batch must end after a statement such as CREATE TABLE or SET search_path.
func batchablePrefix(queued []queuedStatement) int {
	checked := false
	for i, q := range queued {
		switch word, _ := sqlscan.NextWord(q.sql); strings.ToLower(word) {
		case "create", "alter", "drop", "set", "reset", "do", "call":
			return i + 1
		case "select": // may call a function with such an effect
			if !checked && hasNewSQL(queued[i+1:], queued[:i+1]) {
				return i + 1
			}
			checked = true
		}
	}
	return len(queued)
}

// hasNewSQL reports whether statements has SQL text that known does not.
func hasNewSQL(statements, known []queuedStatement) bool {
	return slices.ContainsFunc(statements, func(s queuedStatement) bool {
		return !slices.ContainsFunc(known, func(k queuedStatement) bool { return k.sql == s.sql })
	})
}

// sendInOrder runs queued in as few round trips as possible, and stops at the first error.
func sendInOrder(ctx context.Context, conn *pgx.Conn, queued []queuedStatement) error {
	for len(queued) > 0 {
		n := batchablePrefix(queued)
		if err := sendQueued(ctx, conn, queued[:n]); err != nil {
			return err
		}
		queued = queued[n:]
	}
	if conn.PgConn().TxStatus() == 'I' {
		return ErrTransactionEnded // further statements would autocommit
	}
	return nil
}

func sendQueued(ctx context.Context, conn *pgx.Conn, queued []queuedStatement) (err error) {
	defer catchPanic(&err)
	b := pgx.Batch{QueuedQueries: make([]*pgx.QueuedQuery, 0, len(queued))}
	for _, s := range queued {
		b.Queue(s.sql, s.args...)
	}
	results := conn.SendBatch(ctx, &b)
	for _, s := range queued {
		tag, err := results.Exec()
		if err == nil && s.oneRow && tag.RowsAffected() != 1 {
			_ = results.Close()
			return blamed(s.m, CheckOneRow(s.sql, tag.RowsAffected()))
		}
		if err != nil {
			_ = results.Close()
			invalidateUnsent(ctx, conn, err)
			// pgx wraps errors from before the batch ran. Those may belong to any of its statements.
			if _, ran := err.(*pgconn.PgError); ran {
				return blamed(s.m, err)
			}
			return err
		}
	}
	return results.Close()
}

// invalidateUnsent removes a statement from pgx's cache if err says that it kept a batch from being sent. A migration
// may have changed the types of its parameters, and pgx would fail to encode the arguments for the old types forever.
//
// pgx has no method for that, but invalidates the statement of any failed query. This query always fails before it
// is sent, because no SQL has a parameter with an empty name.
func invalidateUnsent(ctx context.Context, conn *pgx.Conn, err error) {
	if unsent, ok := errors.AsType[pgx.ErrPreprocessingBatch](err); ok {
		rows, _ := conn.Query(ctx, unsent.SQL(), pgx.StrictNamedArgs{"": nil})
		rows.Close()
	}
}
