package operator

import (
	"bytes"
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// previewBytes is how much of a key and of a body is read.
const previewBytes = 512

// Preview has the first bytes of a message's key and body. Both are empty if the message no longer exists.
type Preview struct {
	Key, Body []byte
	// Actor and Note say who has discarded the message, and why. Actor is empty if the history does not show that.
	Actor, Note string
}

// BodyText returns the start of the body as one escaped line, or "" if the body is empty or is not text.
func (p Preview) BodyText() string {
	const maxCharacters = 120
	head := p.Body
	if len(head) < previewBytes {
		return textLine(head, "", maxCharacters)
	}
	end := len(head) - 1
	for end > len(head)-utf8.UTFMax && !utf8.RuneStart(head[end]) { // the last character may be incomplete
		end--
	}
	return textLine(head[:end], "…", maxCharacters)
}

func textLine(text []byte, suffix string, maxCharacters int) string {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return ""
	}
	return plaintext.Short(plaintext.Collapse(string(text))+suffix, maxCharacters)
}

// FailedPreviews returns the preview of each message.
func FailedPreviews(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Summary) ([]Preview, error) {
	return readPreviews(ctx, pool, schema, `select message_key, body, '' as actor, '' as note from {schema}.failed_messages`+ofPreviewSQL, messages)
}

// DiscardedPreviews is [FailedPreviews] for discarded messages.
func DiscardedPreviews(ctx context.Context, pool *pgxpool.Pool, schema string, messages []failures.Summary) ([]Preview, error) {
	catalog, err := pgrole.ReadCatalog(ctx, pool, schema, "operator_actions")
	if err != nil {
		return nil, err
	}
	actor := `null`
	if catalog.Can("select", "operator_actions") {
		actor = `(select actor from {schema}.operator_actions` + ofPreviewSQL + ` and action = 'discard' order by operator_actions.id desc limit 1)`
	}
	return readPreviews(ctx, pool, schema, `select message_key, body, `+actor+` as actor, left(discard_reason, 1000) as note
from {schema}.discarded_messages`+ofPreviewSQL+` order by discarded_at desc`, messages)
}

const ofPreviewSQL = ` where subscriber_id = m.subscriber and message_id = m.id`

// readPreviews takes the first row of stored for each message m. With substr, PostgreSQL fetches and decompresses
// only the beginning of a large value.
func readPreviews(ctx context.Context, pool *pgxpool.Pool, schema, stored string, messages []failures.Summary) ([]Preview, error) {
	var subscribers, ids []string
	for _, m := range messages {
		subscribers = append(subscribers, m.Subscriber)
		ids = append(ids, m.ID)
	}
	sql := fmt.Sprintf(`select substr(message_key, 1, %[1]d), substr(body, 1, %[1]d), coalesce(actor, ''), coalesce(note, '')
from unnest($1::text[], $2::text[]) with ordinality m (subscriber, id, n)
left join lateral (%[2]s limit 1) stored on true
order by n`, previewBytes, stored)
	return queryFailed(ctx, pool, schema, pgx.RowToStructByPos[Preview], sql, subscribers, ids)
}
