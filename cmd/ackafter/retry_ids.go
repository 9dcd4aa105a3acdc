package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
)

// retryOne makes the message with this ID due. subscriber may be empty.
func retryOne(ctx context.Context, c *invocation, subscriber, id string, yes bool) (*failures.Message, error) {
	m, err := findMessage(ctx, c, subscriber, id, failures.StateSetAside)
	if err != nil {
		return nil, err
	}
	if err := confirmRisk(ctx, c, m, yes); err != nil {
		return m, err
	}
	return m, c.store.Retry(ctx, m.Subscriber, m.ID)
}

// retryEachResult is the JSON output of `failures retry` with several IDs.
type retryEachResult struct {
	changeResult
	Results []idResult `json:"results"`
}

// idResult is what has happened to one ID.
type idResult struct {
	ID         string `json:"id"`
	Subscriber string `json:"subscriber,omitempty"`
	Queued     bool   `json:"queued"`
	BlockedBy  string `json:"blocked_by,omitempty"`
	Error      string `json:"error,omitempty"`
	err        error
	place      operator.Place
}

// retryEach retries each ID operand once, whatever has happened to the earlier ones.
func retryEach(ctx context.Context, c *invocation, subscriber string, yes bool) error {
	var all retryEachResult
	seen := map[string]bool{}
	for _, id := range c.operands {
		if seen[id] {
			continue
		}
		seen[id] = true
		m, err := retryOne(ctx, c, subscriber, id, yes)
		r := newIDResult(id, m, err)
		if r.Queued {
			all.Messages++
			r.place = placeOf(ctx, c, m)
			r.BlockedBy = blockerID(r.place)
		}
		all.Results = append(all.Results, r)
	}
	if err := c.print(all, all.describe); err != nil {
		return err
	}
	return all.err()
}

func newIDResult(id string, m *failures.Message, err error) idResult {
	r := idResult{
		ID:     id,
		Queued: err == nil,
		err:    err,
	}
	if m != nil {
		r.Subscriber = m.Subscriber
	}
	switch {
	case errors.As(err, new(unknownIDError)):
		r.Error = "no message has this ID" // without the long explanation
	case err != nil:
		r.Error = err.Error()
	}
	return r
}

func (all retryEachResult) describe(t *printer) {
	t.row("ID", "SUBSCRIBER", "RESULT")
	queued := 0
	var places []operator.Place
	for _, r := range all.Results {
		var result string
		switch {
		case !r.Queued:
			result = "error: " + r.Error
		case r.place.Behind != nil:
			result = r.place.Behind.WaitText()
		default:
			result = "queued for retry"
			queued++
		}
		t.row(r.ID, operator.Cell(r.Subscriber), result)
		places = append(places, r.place)
	}
	t.row()
	t.linef("Messages queued for retry: %d of %d", queued, len(all.Results))
	printTopicAdvice(t, places...)
}

// err returns nil if every message is queued, and a usageError if the others only need another flag.
func (all retryEachResult) err() error {
	left := int64(len(all.Results)) - all.Messages
	if left == 0 {
		return nil
	}
	err := fmt.Errorf("%d of %d IDs could not be queued for retry", left, len(all.Results))
	for _, r := range all.Results {
		if r.err != nil && !errors.As(r.err, new(usageError)) {
			return err
		}
	}
	return usageError{err}
}
