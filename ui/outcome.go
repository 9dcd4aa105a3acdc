package ui

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// outcome is what has become of a message since an operator retried it.
type outcome struct {
	Title, Text string
	Tone        string // the CSS class
	// ShowWorkers is set if the page of workers explains the wait.
	ShowWorkers bool
	// final is set if only an operator can change the outcome.
	final bool
}

// retryWatch derives the outcomes of the messages that were retried at one time.
type retryWatch struct {
	retried time.Time      // by the database's clock
	now     time.Time      // by the same clock
	workers *status.Status // nil if it cannot be read
}

// retriedAt is the URL parameter that holds retryWatch.retried.
const retriedAt = "at"

func retriedQuery(at time.Time) url.Values {
	return url.Values{retriedAt: {at.UTC().Format(time.RFC3339Nano)}}
}

// watchRetry must be called after the messages were read, so that one that was due then is not
// taken for scheduled.
func (h *Handler) watchRetry(ctx context.Context, query url.Values) (retryWatch, error) {
	retried, err := time.Parse(time.RFC3339Nano, query.Get(retriedAt))
	if err != nil {
		return retryWatch{}, badRequest(fmt.Errorf("the link lacks the time of the retry: %w", err))
	}
	workers, _ := status.ReadWorkers(ctx, h.pool, h.cfg.Schema) // it only explains a wait
	now, err := operator.Now(ctx, h.pool)
	return retryWatch{retried: retried, now: now, workers: workers}, err
}

// lookUpRetried is Store.Lookup for a message that a worker may be handling.
func (h *Handler) lookUpRetried(ctx context.Context, subscriber, id string) (failures.Record, error) {
	record, err := h.store.Lookup(ctx, subscriber, id)
	if err == nil && record.State == failures.StateProcessed {
		// A dead letter loses its record and its row together, perhaps between two queries of Lookup.
		return h.store.Lookup(ctx, subscriber, id)
	}
	return record, err
}

// refreshInterval returns how soon a page with these outcomes refreshes, or zero if it need not.
func (w retryWatch) refreshInterval(outcomes ...outcome) time.Duration {
	const (
		quickPeriod    = 30 * time.Second // most retries end within it
		attendedPeriod = 10 * time.Minute // after it, the tab has probably been forgotten
	)
	switch {
	case !slices.ContainsFunc(outcomes, func(o outcome) bool { return !o.final }):
		return 0
	case w.now.Sub(w.retried) < quickPeriod:
		return time.Second
	case w.now.Sub(w.retried) < attendedPeriod:
		return refreshInterval
	}
	return time.Minute
}

// wasDiscarded also recognizes a message whose discarded copy has expired.
func wasDiscarded(r failures.Record) bool {
	i := slices.IndexFunc(r.Actions, func(a failures.Action) bool { return a.ID != "" || a.Kind == "retry all" }) // not that of a step
	if r.Message != nil || i < 0 {
		return r.State == failures.StateDiscarded
	}
	latest := r.Actions[i]
	return latest.Kind == "discard" && !latest.At.Before(r.FirstSeen)
}

// outcomeOf returns the outcome of r.
func (w retryWatch) outcomeOf(r failures.Record, place operator.Place) outcome {
	_, isEvent := status.Destination(r.Subscriber)
	switch {
	case place.Behind != nil:
		return outcome{Title: "Blocked", Text: "The message is " + place.Behind.WaitText() + ".", Tone: "warning"}
	case place.Ahead != nil && r.Message.ForGood() && r.Message.Attempts == 0: // a retry that fails counts its attempt
		return outcome{Title: "Blocked", Text: place.Ahead.AheadText(), Tone: "warning", final: true}
	case r.State == failures.StateSetAside:
		return w.outcomeOfSetAside(r.Message)
	case wasDiscarded(r):
		return outcome{
			Title: "Discarded",
			Text:  "An operator has discarded the message, so the retry has not taken effect.",
			Tone:  "warning",
			final: true,
		}
	case isEvent && r.State == failures.StateUnknown: // a dispatcher deletes the record with the row
		return outcome{
			Title: "Published",
			Text:  "The retry has succeeded.",
			Tone:  "ok",
			final: true,
		}
	case !isEvent && r.State == failures.StateProcessed:
		return outcome{
			Title: "Processed",
			Text:  "The retry has succeeded.",
			Tone:  "ok",
			final: true,
		}
	}
	return outcome{
		Title: "Outcome unknown",
		Text:  "The message is no longer set aside, but nothing shows that it has taken effect. Check the dead-letter queue and the worker's log.",
		Tone:  "warning",
		final: true,
	}
}

func (w retryWatch) outcomeOfSetAside(m *failures.Message) outcome {
	next := "It requires action."
	if !m.NextAttempt.IsZero() {
		next = "The next attempt is in " + status.Span(m.NextAttempt.Sub(w.now)) + operator.OrSooner(m.Summary) + "."
	}
	scheduled := !m.NextAttempt.IsZero()
	failedSince := m.LastFailedAt.After(w.retried)
	switch {
	case scheduled && !m.NextAttempt.After(w.now):
		return w.outcomeOfDue(m)
	case scheduled && !failedSince: // a worker moves the next attempt when it leases the row
		return outcome{Title: "In progress", Text: "A worker has taken the message, and has not stored a result yet.", ShowWorkers: true}
	case m.Reason == consumer.ReasonBehind:
		return outcome{Title: "Blocked", Text: "The message waits for an earlier one with the same key.", Tone: "warning"}
	case m.Reason == consumer.ReasonWaiting:
		return outcome{Title: "Waiting", Text: "The handler cannot process the message yet. " + next, Tone: "warning"}
	case failedSince:
		return outcome{Title: "Failed again", Text: next, Tone: "critical", final: m.ForGood()}
	}
	return outcome{Title: "Still set aside", Text: next, Tone: "warning", final: m.ForGood()}
}

func (w retryWatch) outcomeOfDue(m *failures.Message) outcome {
	var sub *status.Subscriber
	if w.workers != nil {
		sub = w.workers.Find(m.Subscriber)
	}
	name := status.Label(m.Subscriber)
	covers := func(p heartbeat.Pause) bool { return p.Topic == "" || p.Topic == m.Topic }
	wait := outcome{Title: "Waiting for a worker", Tone: "warning", ShowWorkers: true}
	switch {
	case sub != nil && slices.ContainsFunc(sub.Pauses, covers):
		wait.Title = "Paused"
		wait.Text = fmt.Sprintf("The retry runs when the pause of %s ends.", name)
	case sub == nil || sub.Unknown():
		wait.Text = fmt.Sprintf("No worker of %s sends heartbeats. The retry runs as soon as one polls.", name)
	case sub.Running == 0:
		wait.Text = fmt.Sprintf("No worker of %s is running. The retry runs when one starts.", name)
	default:
		return outcome{Title: "Queued for retry", Text: "A worker is handling the message, or will at its next poll.", ShowWorkers: true}
	}
	return wait
}
