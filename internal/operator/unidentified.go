package operator

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// unidentifiedPrefix begins the placeholder ID of a message that arrived without an ID. Unlike the
// failure reason, the placeholder survives a failed retry.
const unidentifiedPrefix = inboxlink.GeneratedIDPrefix

const missingIDWarning = "Warning: retrying a message without an ID can duplicate its effect, because a copy that arrives " +
	"with its real ID may be processed too. If possible, first deploy a consumer.Config.MessageID that finds the ID."

// RetryWarning returns the warning to show before the message stored under id is retried, or "".
func RetryWarning(id string) string {
	if strings.HasPrefix(id, unidentifiedPrefix) {
		return missingIDWarning
	}
	return ""
}

// BulkRetryWarning is [RetryWarning] for the messages that [failures.Store.RetryAll] selects with f.
// If there are too many messages without an ID to compare with f, it returns the warning.
func BulkRetryWarning(ctx context.Context, pool *pgxpool.Pool, schema string, f failures.Filter) (string, error) {
	const maxIDs = 10_000
	store, err := failures.New(pool, failures.Config{Schema: schema})
	if err != nil {
		return "", err
	}
	if f.Reasons == nil { // the default of RetryAll, which does not apply once IDs is set
		f.Reasons = []consumer.Reason{consumer.ReasonFailed, consumer.ReasonPermanent}
	}
	err = pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, `select array(select message_id from `+pgtext.Table(schema, "failed_messages")+`
where starts_with(message_id, $1) and reason::text = any ($2::text[]) and $3 in ('', subscriber_id) limit $4)`,
			pgx.QueryExecModeDescribeExec, unidentifiedPrefix, f.Reasons, f.Subscriber, maxIDs).Scan(&f.IDs)
	})
	if err != nil || len(f.IDs) == 0 {
		return "", err
	}
	selected, err := store.RetryAll(ctx, f, failures.RetryOptions{DryRun: true})
	if err != nil || (selected.Messages == 0 && len(f.IDs) < maxIDs) {
		return "", err
	}
	return missingIDWarning, nil
}
