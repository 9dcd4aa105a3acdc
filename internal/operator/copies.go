package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// A Copy is a mismatch: another body that has arrived with the ID of a message.
type Copy struct {
	failures.Match
	State failures.State
}

// Copies returns the copies of a message, or none if the role cannot tell their states.
func Copies(ctx context.Context, pool *pgxpool.Pool, schema string, original failures.Match) ([]Copy, error) {
	store, err := failures.New(pool, failures.Config{Schema: schema})
	if err != nil {
		return nil, err
	}
	found, err := store.Find(ctx, original.ID)
	found = slices.DeleteFunc(found, func(m failures.Match) bool { return m.Subscriber != original.Subscriber || m.ID == original.ID })
	if err != nil || len(found) == 0 {
		return nil, err
	}
	states, err := States(ctx, pool, schema, found)
	if pgerr.Is(err, pgerr.InsufficientPrivilege) { // such a role cannot retry either
		return nil, nil
	}
	copies := make([]Copy, len(states))
	for i, state := range states {
		copies[i] = Copy{found[i], state}
	}
	return copies, err
}

// CopyWarning returns the warning that an operator must confirm before the original of copies is retried, or "".
func CopyWarning(copies []Copy) string {
	i := slices.IndexFunc(copies, func(c Copy) bool { return c.State == failures.StateProcessed })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("Warning: the copy %q, which has this ID and another body, has taken effect. A retry takes effect in addition to it.", copies[i].ID)
}

// ReadCopyWarning is [CopyWarning] for a message whose copies are not known yet.
func ReadCopyWarning(ctx context.Context, pool *pgxpool.Pool, schema string, original failures.Match) (string, error) {
	copies, err := Copies(ctx, pool, schema, original)
	return CopyWarning(copies), err
}

// overtakenSQL selects the failed messages of the subscriber $1, or of all, that have a processed copy. Each costs one
// lookup in an index.
const overtakenSQL = `select subscriber_id, message_id from {schema}.failed_messages f
where $1::text in ('', subscriber_id) and ` + failedrow.NotBehind + ` and exists (select from {schema}.processed_messages p
	where p.subscriber_id = f.subscriber_id and p.message_id > f.message_id || '#' and p.message_id < f.message_id || '#g'
		and substr(p.message_id, length(f.message_id) + 1) ~ '^` + failedrow.MismatchSuffix + `$'
		and not exists (select from {schema}.failed_messages where subscriber_id = p.subscriber_id and message_id = p.message_id offset 0)
		and not exists (select from {schema}.discarded_messages where subscriber_id = p.subscriber_id and message_id = p.message_id offset 0)
	offset 0)`

// BulkCopyWarning is [CopyWarning] for the messages that [failures.Store.RetryAll] selects with f. It returns ""
// if the records are on other servers, which cannot be joined with the messages.
func BulkCopyWarning(ctx context.Context, pool *pgxpool.Pool, schema string, f failures.Filter) (string, error) {
	var originals []failures.Match
	err := pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		l, err := layout.Read(ctx, tx, schema)
		if err != nil || l.Remote {
			return err
		}
		rows, _ := tx.Query(ctx, pgtext.InSchema(schema, overtakenSQL), pgx.QueryExecModeExec, f.Subscriber)
		originals, err = pgx.CollectRows(rows, pgx.RowToStructByPos[failures.Match])
		return err
	})
	if f.Messages != nil {
		originals = slices.DeleteFunc(originals, func(m failures.Match) bool { return !slices.Contains(f.Messages, m) })
	}
	if err != nil || len(originals) == 0 {
		return "", pgrole.WithRemedy(err, schema, pgrole.ViewerGrants)
	}
	store, err := failures.New(pool, failures.Config{Schema: schema})
	if err != nil {
		return "", err
	}
	f = asRetried(f)
	f.Messages = originals
	selected, err := store.List(ctx, f, failures.ListOptions{Limit: 1})
	if err != nil || len(selected.Messages) == 0 {
		return "", err
	}
	return fmt.Sprintf("Warning: this includes %q, and perhaps others, of which a copy with the same ID and another body has taken effect. "+
		"A retry takes effect in addition to that copy.", selected.Messages[0].ID), nil
}
