package operator

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
)

// FailedKeys returns the first 512 bytes of the key of each message. The key is empty if the message has none,
// or is no longer set aside.
func FailedKeys(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Summary) ([][]byte, error) {
	return readKeys(ctx, pool, schema, "failed_messages", "", messages)
}

// DiscardedKeys is [FailedKeys] for discarded messages.
func DiscardedKeys(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Summary) ([][]byte, error) {
	return readKeys(ctx, pool, schema, "discarded_messages", "order by discarded_at desc limit 1", messages)
}

// readKeys reads the keys from table. latest is the clause that chooses among several rows of a message.
func readKeys(ctx context.Context, pool *pgxpool.Pool, schema, table, latest string, messages []failures.Summary) ([][]byte, error) {
	var subscribers, ids []string
	for _, m := range messages {
		subscribers = append(subscribers, m.Subscriber)
		ids = append(ids, m.ID)
	}
	sql := `select (select substr(message_key, 1, 512) from ` + pgx.Identifier{schema, table}.Sanitize() + `
	where subscriber_id = m.subscriber and message_id = m.id ` + latest + `)
from unnest($1::text[], $2::text[]) with ordinality m (subscriber, id, n) order by n`
	return queryFailed(ctx, pool, schema, pgx.RowTo[[]byte], sql, subscribers, ids)
}
