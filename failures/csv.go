package failures

import (
	"context"
	"encoding/csv"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// ExportCSV is like Export, but writes UTF-8 CSV with a header row and times in UTC. Cells that a
// spreadsheet would evaluate as a formula are prefixed with an apostrophe; control characters and
// invalid UTF-8 become Go escapes. Use Export for a lossless copy. If the first query fails,
// nothing is written.
func (s *Store) ExportCSV(ctx context.Context, w io.Writer, f Filter) error {
	if _, err := s.List(ctx, f, ListOptions{Limit: 1}); err != nil {
		return err
	}
	lines := csv.NewWriter(w)
	err := lines.Write([]string{"subscriber", "id", "reason", "error", "attempts", "failed_at", "last_failed_at", "next_attempt",
		"type", "topic", "time", "position", "key", "headers", "body"})
	if err == nil {
		err = s.export(ctx, f, func(m *Message) error { return lines.Write(m.cells()) })
	}
	lines.Flush()
	return errors.Join(err, lines.Error())
}

func (m *Message) cells() []string {
	headers := make([]string, len(m.Headers))
	for i, h := range m.Headers {
		headers[i] = string(h.Key) + ": " + string(h.Value)
	}
	cells := []string{m.Subscriber, m.ID, string(m.Reason), m.Error, strconv.Itoa(m.Attempts),
		timeCell(m.FailedAt), timeCell(m.LastFailedAt), timeCell(m.NextAttempt),
		m.Type, m.Topic, timeCell(m.Time), m.Position, string(m.Key), strings.Join(headers, " | "), string(m.Body)}
	for i := range cells {
		cells[i] = plaintext.Cell(cells[i])
	}
	return cells
}

func timeCell(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
