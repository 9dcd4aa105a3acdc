package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// maxPrintedBytes limits the body in the text output of `message show`.
const maxPrintedBytes = 16 << 10

// These are the limits that package failures documents for its lists.
const (
	maxListed        = 100 // matches, steps or actions
	maxEarlierErrors = 20
)

func subscriberFlag(c *invocation) *string {
	return c.flags.String("subscriber", "", "subscriber `name`, if several have a message with this ID")
}

// unknownIDError means that no table has a message with this ID.
type unknownIDError struct{ id, causes string }

func (e unknownIDError) Error() string {
	return fmt.Sprintf("no message has the ID %.100q. %s", e.id, e.causes)
}

// findMatches returns id and its mismatches for one subscriber, or for all if subscriber is empty.
func findMatches(ctx context.Context, c *invocation, subscriber, id string) ([]failures.Match, error) {
	found, err := c.store.Find(ctx, id)
	if subscriber == "" || (err != nil && !errors.Is(err, failures.ErrNotFound)) {
		return found, err
	}
	// Find omits a message that has only a history, and limits its result.
	others := slices.DeleteFunc(found, func(m failures.Match) bool { return m.Subscriber != subscriber || m.ID == id })
	return append([]failures.Match{{Subscriber: subscriber, ID: id}}, others...), nil
}

// findRecords returns the records of findMatches, or an error if there is none.
func findRecords(ctx context.Context, c *invocation, subscriber, id string) ([]failures.Record, error) {
	found, err := findMatches(ctx, c, subscriber, id)
	if err != nil {
		return nil, err
	}
	var records []failures.Record
	for _, m := range found {
		r, err := c.store.Lookup(ctx, m.Subscriber, m.ID)
		if err != nil {
			return nil, err
		}
		if r.State != failures.StateUnknown || len(r.Actions) > 0 {
			records = append(records, r)
		}
	}
	if len(records) == 0 {
		c.noteNameAsID(ctx)
		return nil, unknownIDError{id, operator.WhyUnknown(ctx, c.pool, c.schema, subscriber, id)}
	}
	return records, nil
}

// findMessage returns the single message that has this ID and one of the given states.
func findMessage(ctx context.Context, c *invocation, subscriber, id string, states ...failures.State) (*failures.Message, error) {
	id = operator.ResolveID(ctx, c.store, id)
	records, err := findRecords(ctx, c, subscriber, id)
	if err != nil {
		return nil, err
	}
	var m *failures.Message
	var subscribers, mismatches []string
	for _, r := range records {
		switch {
		case r.Message == nil || !slices.Contains(states, r.State):
		case r.ID == id:
			m = r.Message
			subscribers = append(subscribers, r.Subscriber)
		case !slices.Contains(mismatches, r.ID):
			mismatches = append(mismatches, r.ID)
		}
	}
	switch r := records[0]; {
	case m == nil && len(mismatches) > 0:
		return nil, fmt.Errorf("%q is not %s, but each other body that arrived with this ID has its own ID: use one of %q. It was not changed",
			id, operator.State(states[0]), mismatches)
	case m == nil:
		return nil, fmt.Errorf("%q is not %s: %q has %s %q. It was not changed", id, operator.State(states[0]), r.Subscriber, operator.State(r.State), r.ID)
	case len(subscribers) > 1:
		return nil, usagef("%q has failed for the subscribers %q: choose one with --subscriber", id, subscribers)
	}
	return m, nil
}

func showMessage(ctx context.Context, c *invocation) error {
	subscriber := subscriberFlag(c)
	onlyBody := c.flags.Bool("body", false, "print only the body, unmodified unless the output is a terminal")
	if err := c.open(ctx); err != nil {
		return err
	}
	name := c.resolveSubscriber(ctx, *subscriber)
	if *onlyBody {
		m, err := findMessage(ctx, c, name, c.id, failures.StateSetAside, failures.StateDiscarded)
		if err != nil {
			return err
		}
		return writeBody(c, m)
	}
	records, err := findRecords(ctx, c, name, operator.ResolveID(ctx, c.store, c.id))
	if err != nil {
		return err
	}
	defer noteOmissions(c, records)
	return c.print(records, func(t *printer) {
		for i, r := range records {
			if i > 0 {
				t.row()
			}
			var place operator.Place
			var maxAttempts int
			if r.State == failures.StateSetAside {
				place = placeOf(ctx, c, r.Message)
				maxAttempts = operator.MaxAttempts(ctx, c.pool, c.schema, r.Subscriber)
			}
			printRecord(t, r, place, maxAttempts)
			printResolutions(t, r)
		}
	})
}

// noteOmissions names the lists in records that have reached their limit.
func noteOmissions(c *invocation, records []failures.Record) {
	if len(records) >= maxListed {
		c.notef("Showing the first %d messages with this ID. Others may be omitted.", len(records))
	}
	for _, r := range records {
		if len(r.EarlierErrors) == maxEarlierErrors {
			c.notef("Showing the last %d earlier errors of %s.", maxEarlierErrors, r.ID)
		}
		if len(r.Steps) >= maxListed {
			c.notef("Showing the first %d steps of %s. See also `ackafter steps show`.", len(r.Steps), r.ID)
		}
		if len(r.Actions) == maxListed {
			c.notef("Showing the last %d actions on %s. `ackafter history` lists all.", maxListed, r.ID)
		}
	}
}

func writeBody(c *invocation, m *failures.Message) error {
	if c.json || isTerminal(c.stdout) {
		return c.print(m.Body, func(t *printer) { t.section("Body", string(m.Body)) })
	}
	_, err := c.stdout.Write(m.Body)
	return err
}

func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err != nil || info.Mode()&os.ModeCharDevice != 0
}

func printRecord(t *printer, r failures.Record, place operator.Place, maxAttempts int) {
	if r.State == failures.StateSetAside {
		t.linef("%s: %s, %s", r.ID, operator.StateOfRecord(r), operator.Next(r.Message.Summary))
		t.advise(operator.AdviceForRecord(r))
		if warning := operator.RetryWarning(r.ID); warning != "" {
			t.row(warning)
		}
	} else {
		t.linef("%s: %s", r.ID, operator.State(r.State))
	}
	for _, outcome := range operator.StepOutcomes(r, t.line) {
		t.row(outcome)
	}
	if decision := operator.TickDecision(r); decision != "" {
		t.row(decision)
	}
	printPlace(t, place)
	if place.Ahead != nil {
		t.row(place.Ahead.AheadText())
	}
	for _, fact := range operator.Facts(r, maxAttempts) {
		t.row("", fact.Name, fact.Value)
	}
	if m := r.Message; m != nil {
		for _, h := range m.Headers {
			t.row("", "Header", string(h.Key)+": "+string(h.Value))
		}
		t.section("Error", m.Error)
		printTopicAdvice(t, place)
		if r.Stack != "" {
			t.section("Stack trace", r.Stack)
		}
		for _, a := range r.EarlierErrors {
			t.section(fmt.Sprintf("Error of attempt %d, %s", a.Number, operator.Time(a.At)), a.Error)
		}
		printBody(t, "Body, revision "+m.Revision(), m.Body)
	}
	printPast(t, r)
}

// printPast prints the edits, steps and history of a message.
func printPast(t *printer, r failures.Record) {
	if r.Message == nil && r.EditedBody != nil {
		printBody(t, "Edited body", r.EditedBody)
	}
	if r.Edited {
		printBody(t, "Original body", r.Original)
	}
	if len(r.Steps) > 0 {
		t.section("Steps", "")
	}
	for _, s := range r.Steps {
		v := operator.ViewOf(s)
		t.row("", s.Name, v.State, s.Scope+" "+s.ScopeID, v.Key, cmp.Or(v.Value, operator.ShortError(v.Error, 200)))
	}
	if len(r.Actions) > 0 {
		t.section("History", "")
	}
	for _, a := range r.Actions {
		t.row("", operator.Time(a.At), a.Kind+" by "+a.Actor, a.Note)
	}
}

// printResolutions prints the commands that settle the steps of a message that requires action.
func printResolutions(t *printer, r failures.Record) {
	if r.State != failures.StateSetAside || !r.Message.ForGood() {
		return
	}
	for _, step := range operator.UnsettledStepsOf(r) {
		t.section("Settling the step "+step.Name, "")
		for _, resolution := range step.Resolutions(t.line) {
			t.advise("  " + resolution.Condition + ":")
			t.linef("    %s", resolution.Command)
		}
	}
}

func printBody(t *printer, title string, body []byte) {
	switch {
	case body == nil:
		title += " (tombstone)"
	case len(body) > maxPrintedBytes:
		title += fmt.Sprintf(" (the first %d of %d bytes; use --json for the full body)", maxPrintedBytes, len(body))
		body = body[:maxPrintedBytes]
	}
	t.section(title, plaintext.Indent(body))
}
