package dispatch

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// queue is a source of batches: a shard of the outbox, or the due retries in failed_messages.
type queue interface {
	// take begins a transaction, and returns events that stay locked until it ends.
	take(ctx context.Context, conn *pgxpool.Conn) ([]*entry, error)
	// settle adds the statements that store the state of each entry, and lease the detached calls.
	settle(b *pgx.Batch, entries []*entry, detached []*call)
	// relocate adds the statements that prepare a new transaction for settling detached calls. They
	// set the ctid of each entry, or clear it if the row has been removed or replaced.
	relocate(b *pgx.Batch, callIDs []int64, entries []*entry)
	// lockScope returns what the statements of relocate may wait for.
	lockScope(entries []*entry) lockScope
}
