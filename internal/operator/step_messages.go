package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// originSQL selects the last two columns of a report for [Report.withMessages].
const originSQL = `coalesce(origin_name, ''), coalesce(origin_id, '')`

// messageNameSQL selects the type and key of the messages with the subscribers $1 and the IDs $2 from the table %s.
const messageNameSQL = `select name, id, message_type, substr(message_key, 1, 512) from unnest($1::text[], $2::text[]) given (name, id),
	lateral (select message_type, message_key from {schema}.%s where subscriber_id = name and message_id = id limit 1) m`

// commandNameSQL does the same for commands, which stay in the outbox until they are processed or set aside.
const commandNameSQL = `select destination, id, type, convert_to(left(aggregateid, 512), 'UTF8') from {schema}.outbox
where (destination, id) in (select * from unnest($1::text[], $2::text[])) is true`

// messageName identifies a message to a person better than its ID does. The type of a command is its name.
type messageName struct{ Type, Key string }

// withMessages replaces the columns of originSQL with the type and key of each step's message.
// They are null if that message is no longer stored, or the step belongs to a request.
func (r Report) withMessages(ctx context.Context, pool *pgxpool.Pool, schema string) (Report, error) {
	position := slices.Index(r.Columns, "started") + 1
	origin := len(r.Columns) - 2
	origins := make([]failures.Match, len(r.Rows))
	for i, row := range r.Rows {
		origins[i] = failures.Match{Subscriber: fmt.Sprint(row[origin]), ID: fmt.Sprint(row[origin+1])}
	}
	names, err := readMessageNames(ctx, pool, schema, origins)
	r.Columns = slices.Insert(r.Columns[:origin], position, "type", "key")
	for i, row := range r.Rows {
		cells := []any{nil, nil}
		if name, found := names[origins[i]]; found {
			cells = []any{name.Type, name.Key}
		}
		r.Rows[i] = slices.Insert(row[:origin], position, cells...)
	}
	return r, err
}

// readMessageNames skips the tables that the role may not read.
func readMessageNames(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Match) (map[failures.Match]messageName, error) {
	names := map[failures.Match]messageName{}
	sources := []struct{ table, sql string }{
		{"failed_messages", fmt.Sprintf(messageNameSQL, "failed_messages")},
		{"discarded_messages", fmt.Sprintf(messageNameSQL, "discarded_messages")},
		{"outbox", commandNameSQL}, // last, because it has no index of IDs
	}
	return names, pgtx.ReadOnly(ctx, pool, func(tx pgx.Tx) error {
		catalog, err := pgrole.ReadCatalog(ctx, tx, schema, "failed_messages", "discarded_messages", "outbox")
		for _, source := range sources {
			missing := slices.DeleteFunc(slices.Clone(messages), func(m failures.Match) bool {
				_, found := names[m]
				return found || m.ID == ""
			})
			if err != nil || len(missing) == 0 || !catalog.Can("select", source.table) {
				continue
			}
			subscribers, ids := columnsOf(missing)
			var m failures.Match
			var typ string
			var key []byte
			rows, _ := tx.Query(ctx, pgtext.InSchema(schema, source.sql), pgx.QueryExecModeDescribeExec, subscribers, ids)
			_, err = pgx.ForEachRow(rows, []any{&m.Subscriber, &m.ID, &typ, &key}, func() error {
				names[m] = messageName{typ, string(key)}
				return nil
			})
		}
		return err
	})
}
