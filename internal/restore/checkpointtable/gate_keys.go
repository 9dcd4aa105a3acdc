package checkpointtable

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// A replayed payment whose outcome is unknown is set aside, and its partition passes it. The lost run may have charged
// the card and canceled the order's expiry, so the scheduled events of that key must wait for the operator. Other keys
// do not wait, because a switchover that has lost nothing leaves the same messages.

// heldKeys is the result of one search. It is never modified.
type heldKeys struct {
	verdictAt  time.Time // the readAt of the verdict for which it was made
	restoredAt time.Time
	// keys and subscribers are parallel. The subscriber of a command is empty.
	keys        [][]byte
	subscribers []string
	hasCommands bool // the outbox had replayed commands
}

// lostCallsSQL selects the subscribers and keys of the messages with a lost call. The pairs $1 and $2, which were held
// before, stay held while the messages behind that one take their turns. Both parts use a partial index.
const lostCallsSQL = `select subscriber_id, message_key from {schema}.failed_messages where ` + failedrow.HoldsTimers + `
union select name, key from unnest($1::text[], $2::bytea[]) held (name, key)
where exists (select from {schema}.failed_messages
	where subscriber_id = name and sha256(message_key) = sha256(key) and ` + failedrow.Behind + ` offset 0)`

// replayedCommandsSQL continues lostCallsSQL with the commands that may have run before the restore at $3, and have not
// reached their steps yet. A command leaves the outbox only after it is set aside, so one statement cannot miss it.
// It returns only the keys that have an event due soon, and a null key if there is any such command. The default
// destination is left out, because change data capture leaves its events in the table.
const replayedCommandsSQL = `
union (with commands as (select aggregateid from {schema}.outbox
		where destination <> '' and (created_at < $3::timestamptz or '` + replay.Header + `' = any (header_keys)))
	select '', convert_to(aggregateid, 'UTF8') from {schema}.outbox_scheduled
	where not_before < now() + interval '1 minute' and aggregateid in (table commands)
	union select '', null where exists (table commands))`

// HeldKeys returns the keys whose scheduled events must wait, as of the latest verdict. It needs no statement unless the
// database was restored within a week. The caller must not modify the result.
func (g *Gate) HeldKeys(ctx context.Context, conn *pgxpool.Conn) ([][]byte, error) {
	g.mu.Lock()
	v, previous, replayedAt := g.latest, g.held, g.replayedAt
	g.mu.Unlock()
	if !checkpoint.HoldsKeys(time.Since(v.restoredAt)) {
		return nil, nil
	}
	if previous.verdictAt.Equal(v.readAt) {
		return previous.keys, nil
	}
	sql := lostCallsSQL
	args := []any{pgx.QueryExecModeExec, previous.subscribers, previous.keys}
	// The outbox has no index for this search, so it ends once no replay can add commands and none is left.
	replaySinceSearch := !previous.restoredAt.Equal(v.restoredAt) || replayedAt.After(previous.verdictAt)
	if !g.brief && (replaySinceSearch || previous.hasCommands || len(previous.keys) > 0) {
		sql += replayedCommandsSQL
		args = append(args, v.restoredAt)
	}
	held := heldKeys{verdictAt: v.readAt, restoredAt: v.restoredAt}
	rows, _ := conn.Query(ctx, pgtext.InSchema(g.schema, sql), args...)
	var subscriber string
	var key []byte
	_, err := pgx.ForEachRow(rows, []any{&subscriber, &key}, func() error {
		held.add(subscriber, key)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("look for the messages whose calls a restore may have lost: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = held
	return held.keys, nil
}

func (h *heldKeys) add(subscriber string, key []byte) {
	if key == nil {
		h.hasCommands = true
		return
	}
	h.subscribers = append(h.subscribers, subscriber)
	h.keys = append(h.keys, key)
}
