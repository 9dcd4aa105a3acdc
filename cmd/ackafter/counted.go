package main

import (
	"context"
	"errors"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
)

// bulkChange binds a change of many messages to a count: that of an earlier command, or else its own.
type bulkChange struct {
	verb      operator.Verb
	counted   operator.Counted
	confirmed bool // the operator has passed --counted
	// hasCopies means that --yes is not enough, because it would include messages that the operator has not checked.
	hasCopies bool
}

func countedFlag(c *invocation, verb operator.Verb) *bulkChange {
	b := bulkChange{verb: verb}
	c.flags.Func("counted", "with --yes, change only the messages that this command has counted without it, which printed this `value`",
		func(text string) (err error) {
			b.counted, err = operator.ParseCounted(text)
			b.confirmed = true
			return err
		})
	return &b
}

// count returns f for only the counted messages, and their number.
func (b *bulkChange) count(ctx context.Context, c *invocation, f failures.Filter) (_ failures.Filter, n int64, err error) {
	bulk := operator.Bulk{Verb: b.verb, Pool: c.pool, Schema: c.schema, Store: c.store}
	if b.confirmed {
		f, n, err = bulk.Select(ctx, b.counted, f)
		if errors.Is(err, operator.ErrNotCounted) {
			err = usagef("nothing was changed, because %w. Count them again, without --yes and --counted", err)
		}
		return f, n, err
	}
	b.counted, err = bulk.Count(ctx, f)
	if err != nil {
		return f, 0, err
	}
	f = b.counted.Narrow(f)
	b.hasCopies, err = bulk.IncludesCopies(ctx, f)
	return f, b.counted.Messages, err
}

// requireYes returns the error that names the flags which confirm the count, unless the change is confirmed.
func (b *bulkChange) requireYes(yes bool) error {
	switch {
	case !yes:
		return usagef("nothing was changed: add --yes --counted %s to change only these messages", b.counted)
	case b.hasCopies && !b.confirmed:
		return usagef("nothing was changed, because %s. After that, add --yes --counted %s to change only these messages", operator.CopyRisk, b.counted)
	}
	return nil
}

// noteUnchanged explains why fewer messages were changed than were counted.
func (b *bulkChange) noteUnchanged(c *invocation, selected, changed int64) {
	if selected < b.counted.Messages {
		c.notef("%s: %d", operator.LeftSinceCount, b.counted.Messages-selected)
	}
	if changed < selected {
		c.notef("%s: %d", operator.SkippedAsBusy, selected-changed)
	}
}
