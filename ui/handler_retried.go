package ui

import (
	"fmt"
	"net/http"
	"time"

	"github.com/ackafter/ackafter/failures"
)

// retriedRow is one message on the page that follows a retry of selected rows.
type retriedRow struct {
	failures.Match
	Error   string // empty unless the message is set aside
	Outcome outcome
}

// retriedLink returns the page that shows the outcomes of messages that were retried at the given time.
func retriedLink(messages []failures.Match, at time.Time) string {
	query := retriedQuery(at)
	for _, m := range messages {
		query.Add("row", rowValue(m.Subscriber, m.ID))
	}
	return "retried?" + query.Encode()
}

func (h *Handler) retried(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	if len(f.Messages) == 0 || len(f.Messages) > pageSize {
		return badRequest(fmt.Errorf("select from 1 to %d messages", pageSize))
	}
	records := make([]failures.Record, len(f.Messages))
	for i, m := range f.Messages {
		record, err := h.lookUpRetried(r.Context(), m.Subscriber, m.ID)
		if err != nil {
			return err
		}
		record.Original = nil // one body at a time in memory
		if record.Message != nil {
			record.Message.Body = nil
		}
		records[i] = record
	}
	watch, err := h.watchRetry(r.Context(), r.URL.Query())
	if err != nil {
		return err
	}
	rows := make([]retriedRow, len(records))
	outcomes := make([]outcome, len(records))
	for i, record := range records {
		outcomes[i] = watch.outcomeOf(record)
		rows[i] = retriedRow{Match: f.Messages[i], Outcome: outcomes[i]}
		if record.State == failures.StateSetAside {
			rows[i].Error = record.Message.Error
		}
	}
	return h.render(w, r, page{
		Template: "retried",
		Title:    "Retried messages",
		Tab:      "failed",
		Data:     rows,
		Interval: watch.refreshInterval(outcomes...),
	})
}
