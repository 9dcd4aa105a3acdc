package drill

import (
	"context"
	"errors"
	"hash/crc32"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
)

// immediateAttempts is small, so that many orders are set aside and retried later.
const immediateAttempts = 2

// injectFailures makes some attempts fail after their work. The choice depends only on the order, so
// kills do not change it. Every order succeeds eventually; otherwise the audit would count it as lost.
func injectFailures(c *consumer.Config[pgx.Tx]) {
	c.Attempts = immediateAttempts
	c.Retry = consumer.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	c.RetryLater = make([]time.Duration, 50)
	for i := range c.RetryLater {
		c.RetryLater[i] = 500 * time.Millisecond
	}
	c.RetryPoll = 200 * time.Millisecond
	c.Middleware = []consumer.Middleware[pgx.Tx]{func(next consumer.Handler[pgx.Tx]) consumer.Handler[pgx.Tx] {
		return consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if err := next.Handle(ctx, tx, m); err != nil {
				return err
			}
			return fault(ctx, tx, m)
		})
	}}
}

// fault fails early attempts of one order in 25.
func fault(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	switch kind := crc32.ChecksumIEEE([]byte(m.ID)) % 100; {
	case kind == 0 && m.Attempt <= immediateAttempts+1: // including the first delayed retry
		return errors.New("the drill lets this order fail until it was set aside")
	case kind == 1 && m.Attempt == 1:
		return errors.New("the drill lets this order fail once")
	case kind == 2 && m.Attempt == 1:
		panic("the drill lets this order panic once")
	case kind == 3 && m.Attempt == 1:
		_, err := tx.Exec(ctx, "select 1/0")
		return err
	}
	return nil
}
