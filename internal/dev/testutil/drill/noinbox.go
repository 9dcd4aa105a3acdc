package drill

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
)

// noInbox is the control: begin, apply, commit, acknowledge. It loses nothing, but it does not
// deduplicate, so every redelivery takes effect again.
type noInbox struct {
	stubinbox.Empty[pgx.Tx]
	pool *pgxpool.Pool
}

// Session implements consumer.Inbox.
func (n noInbox) Session(subscriber string) stubinbox.Session[pgx.Tx] {
	return stubinbox.PerCall(subscriber, n.Process)
}

// Process runs one transaction.
func (n noInbox) Process(ctx context.Context, _ string, ms []*consumer.Message,
	apply func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error) ([]consumer.Verdict, error) {
	err := pgx.BeginFunc(ctx, n.pool, func(tx pgx.Tx) error { return apply(ctx, tx, ms) })
	if err != nil {
		return nil, err
	}
	verdicts := make([]consumer.Verdict, len(ms))
	for i := range verdicts {
		verdicts[i] = consumer.Processed
	}
	return verdicts, nil
}
