// Package timeline encodes the rows of the table timeline.
//
// A transaction inserts one row, however many messages it has. The row holds the entries as JSON, and
// a hash of each searchable value for a GIN index. That index buffers insertions, whereas a row per
// message would need three B-tree insertions.
package timeline

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/tracing/origin"
	"github.com/ackafter/ackafter/migrations"
)

// Values of the column kind.
const (
	Request = "request"
	Webhook = "webhook"
	Event   = "event"
	Message = "message"
)

// Entry is what happened to one request, webhook, event or message. Its JSON form is stored.
type Entry struct {
	Operation string `json:"op"`
	ID        string `json:"id"`
	Key       string `json:"key,omitempty"`
	Type      string `json:"type,omitempty"`
	Outcome   string `json:"outcome,omitempty"` // empty for a success
	Detail    string `json:"detail,omitempty"`
}

// Of returns the entry for a success of m. It omits the topic, which may be a URL with a secret.
func Of(m *consumer.Message) Entry {
	header, _ := m.Headers.Lookup(origin.Header)
	return Entry{Operation: origin.OfMessage("", m.Topic, m.ID, header).Operation, ID: m.ID, Key: Text(m.Key), Type: Text(m.Type)}
}

// OfFailure returns the entry for a message that is set aside with the given error text.
func OfFailure(m *consumer.Message, reason consumer.Reason, text string) Entry {
	e := Of(m)
	line, _, _ := strings.Cut(text, "\n")
	e.Outcome = "failed"
	e.Detail = Text(line)
	if failedrow.HasOnlyWaited(reason) {
		e.Outcome = "postponed"
	}
	return e
}

// OfDeadLetter returns the entry for a message that has gone to consumer.Config.DeadLetter.
func OfDeadLetter(f consumer.Failure) Entry {
	e := OfFailure(f.Message, f.Reason, f.Error)
	e.Outcome = "dead letter"
	return e
}

// MessageHashSQL returns an element of operator_actions.message_hashes for two SQL expressions.
// PostgreSQL keeps the function stable, because hash partitions depend on it.
func MessageHashSQL(subscriber, id string) string {
	return `hashtextextended(` + id + ` collate "C", hashtextextended(` + subscriber + ` collate "C", 0))`
}

// Text returns s as it is stored and searched for: valid text from at most consumer.MaxIDBytes.
func Text[T string | []byte](s T) string {
	return pgtext.Sanitize(string(s[:min(len(s), consumer.MaxIDBytes)]))
}

// Term returns the indexed hash of a value, ignoring case. It is stored, so it must never change.
func Term(value string) int32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(strings.ToLower(value))) // never fails
	return int32(h.Sum32())
}

// InsertSQL returns the statement that takes Args.
func InsertSQL(schema string) string {
	return `insert into ` + pgtext.Table(schema, "timeline") + ` (kind, name, terms, entries)
values ($1::text, $2::text, $3::text::int4[], $4::text::json)`
}

// Args encodes one row as four strings. name is the subscriber, request operation or webhook source.
func Args(kind, name string, entries ...Entry) []any {
	terms := make([]byte, 0, 36*len(entries))
	for _, e := range entries {
		for _, value := range [...]string{e.Operation, e.ID, e.Key} {
			if value != "" {
				terms = append(strconv.AppendInt(terms, int64(Term(value)), 10), ',')
			}
		}
	}
	encoded, _ := json.Marshal(entries) // strings cannot fail
	return []any{kind, name, "{" + strings.TrimSuffix(string(terms), ",") + "}", string(encoded)}
}

// DB is a pool, a connection or a transaction.
type DB interface {
	migrations.Queryer
	pgrole.Querier
}

// Check verifies that the table exists and that the role may insert into it.
func Check(ctx context.Context, db DB, schema string) error {
	err := migrations.CheckFeature(ctx, db, schema, migrations.Timeline)
	if err == nil {
		err = pgrole.CheckPrivileges(ctx, db, schema, pgrole.TimelineGrants)
	}
	if err != nil {
		return fmt.Errorf("record the timeline (Config.Timeline): %w", err)
	}
	return nil
}
