package ui

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
)

// retriedRow is one message on the page that follows a retry of selected rows.
type retriedRow struct {
	failures.Match
	Error   string // empty unless the message is set aside
	Outcome outcome
	Advice  string
}

// maxLocationBytes leaves room for the other headers. By default, nginx rejects a response whose headers exceed 4 KiB.
const maxLocationBytes = 3500

// retriedLink returns the page that shows the outcomes of messages that were retried at the given time.
// It returns "" if there are none, or too many for a page or a redirect.
func retriedLink(messages []failures.Match, at time.Time, back string) string {
	if len(messages) == 0 || len(messages) > pageSize {
		return ""
	}
	query := retriedQuery(at)
	for _, m := range messages {
		query.Add("row", rowValue(m.Subscriber, m.ID))
	}
	if location := withParameter("retried?"+query.Encode(), backParameter, back); len(location) <= maxLocationBytes {
		return location
	}
	return ""
}

func (h *Handler) retried(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	if len(f.Messages) == 0 || len(f.Messages) > pageSize {
		return badRequest(fmt.Errorf("select from 1 to %d messages", pageSize))
	}
	records, err := h.lookUpAllRetried(r.Context(), f.Messages)
	if err != nil {
		return err
	}
	places, err := operator.Places(r.Context(), h.pool, h.cfg.Schema, messagesBehind(records))
	if err != nil {
		return err
	}
	watch, err := h.watchRetry(r.Context(), r.URL.Query())
	if err != nil {
		return err
	}
	rows := make([]retriedRow, len(records))
	outcomes := make([]outcome, len(records))
	for i, record := range records {
		place := places[f.Messages[i]]
		outcomes[i] = watch.outcomeOf(record, place)
		rows[i] = retriedRow{Match: f.Messages[i], Outcome: outcomes[i], Advice: place.TopicAdvice}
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

// messagesBehind returns those of records that may be set aside behind another message.
func messagesBehind(records []failures.Record) (behind []failures.Match) {
	for _, r := range records {
		if r.State == failures.StateSetAside && (r.Message.Reason == consumer.ReasonBehind || r.Message.Reason == consumer.ReasonMismatch) {
			behind = append(behind, failures.Match{Subscriber: r.Subscriber, ID: r.ID})
		}
	}
	return behind
}

// lookUpAllRetried returns the states of messages, and the summaries of those that are set aside. The page
// refreshes every second, so the number of queries must not depend on the number of rows.
func (h *Handler) lookUpAllRetried(ctx context.Context, messages []failures.Match) ([]failures.Record, error) {
	setAside, err := h.store.List(ctx, failures.Filter{Messages: messages}, failures.ListOptions{Limit: len(messages)})
	if err != nil {
		return nil, err
	}
	summaries := map[failures.Match]failures.Summary{}
	for _, m := range setAside.Messages {
		summaries[failures.Match{Subscriber: m.Subscriber, ID: m.ID}] = m
	}
	states, err := operator.States(ctx, h.pool, h.cfg.Schema, messages)
	if err != nil {
		return nil, err
	}
	records := make([]failures.Record, len(messages))
	for i, m := range messages {
		record := failures.Record{Subscriber: m.Subscriber, ID: m.ID, State: states[i]}
		summary, isListed := summaries[m]
		switch {
		case record.State == failures.StateSetAside && isListed:
			record.Message = &failures.Message{Summary: summary}
		case record.State == failures.StateSetAside: // it was restored between the two queries
			record, err = h.lookUpRetried(ctx, m.Subscriber, m.ID)
		}
		if err != nil {
			return nil, err
		}
		records[i] = record
	}
	return records, nil
}
