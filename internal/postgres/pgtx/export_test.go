package pgtx

import "github.com/jackc/pgx/v5/pgxpool"

// ExtensionPool returns the pool that Extend has created.
func (b *Budget) ExtensionPool() *pgxpool.Pool { return b.extensionPool() }

// Used returns the number of slots of the main pool that are taken.
func (b *Budget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.main.used
}

// Waiting returns the number of callers that wait for a slot.
func (b *Budget) Waiting() int { return int(b.waiting.Load()) }
