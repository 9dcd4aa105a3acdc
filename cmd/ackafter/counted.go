package main

import (
	"context"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
)

// bulkChange binds a change of many messages to a count: that of an earlier command, or else its own.
type bulkChange struct {
	counted   operator.Counted
	confirmed bool // the operator has passed --counted
}

func countedFlag(c *invocation) *bulkChange {
	var b bulkChange
	c.flags.Func("counted", "with --yes, change only the messages that this command has counted without it, which printed this `value`",
		func(text string) (err error) {
			b.counted, err = operator.ParseCounted(text)
			b.confirmed = true
			return err
		})
	return &b
}

// count returns f without the messages that have appeared since the count, and the number of those that it selects.
func (b *bulkChange) count(ctx context.Context, c *invocation, f failures.Filter, count func(failures.Filter) (int64, error)) (failures.Filter, int64, error) {
	if !b.confirmed {
		var err error
		b.counted, err = operator.BeginCount(ctx, c.pool, c.schema, c.command.name == "failures restore")
		if err != nil {
			return f, 0, err
		}
	}
	f = b.counted.Narrow(f)
	n, err := count(f)
	if err != nil {
		return f, 0, err
	}
	if !b.confirmed {
		b.counted.Messages = n
	}
	if err := b.counted.Check(n); err != nil {
		return f, 0, usagef("nothing was changed, because %w. Count them again, without --yes and --counted", err)
	}
	return f, n, nil
}

// requireYes returns the error that names the flags which confirm the count, unless yes is set.
func (b *bulkChange) requireYes(yes bool) error {
	if yes {
		return nil
	}
	return usagef("nothing was changed: add --yes --counted %s to change only these messages", b.counted)
}
