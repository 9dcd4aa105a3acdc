package store

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/migrations"
)

// CheckNewSubscriber rejects a name with a control character, such as the line break at the end of a file. That
// name looks like the one without it, but has none of its records. A name that has records is accepted, because
// correcting it would abandon them.
func CheckNewSubscriber(ctx context.Context, db migrations.Queryer, schema, subscriber string) error {
	if !strings.ContainsFunc(subscriber, unicode.IsControl) {
		return nil
	}
	table := pgtext.Table(schema, "processed_messages")
	var hasRecords bool
	err := db.QueryRow(ctx, `select exists (select from `+table+` where subscriber_id = $1::text)`,
		pgx.QueryExecModeExec, subscriber).Scan(&hasRecords)
	switch {
	case err != nil:
		return fmt.Errorf("inbox: look for the records of %q: %w", subscriber, err)
	case !hasRecords:
		return pgerr.NewConfigError(fmt.Sprintf("inbox: the subscriber's name %q has a control character: remove it", subscriber))
	}
	return nil
}
