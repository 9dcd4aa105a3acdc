// Package equivalence runs a handler with each setting for speed and from each kind of source, and compares the results.
//
// Each run has its own schema with the tables accounts and journal, and handles the same twelve payments: four for each
// of three accounts, with the account as their key. No run has a fault, other than those that its handler makes.
package equivalence

import (
	"context"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Case is a handler with its tables.
type Case struct {
	Name   string
	Handle func(ctx context.Context, c Call) error
	// SetAside has the IDs of the messages that end in failed_messages, in order. It keeps a case from passing because
	// it fails alike in every mode.
	SetAside []string

	// Tables creates further tables and functions. Rows returns further rows to compare, as one column of text.
	Tables, Rows string
	// Isolation is inbox.Config.Isolation.
	Isolation pgx.TxIsoLevel
	// BusyFees makes another transaction hold the row of FeeAccount; see Call.ReachFees.
	BusyFees bool
	// Listens adds the notifications on Call.Channel to the result.
	Listens bool
	// Bulk calls Handle from a consumer.BatchHandler.
	Bulk bool

	// InBatch is nil unless a batch is permitted to give another result.
	InBatch *Difference
}

// Difference is how the result changes if all payments begin in one batch. The other modes with batches do not run,
// because the scheduler decides which messages share their batches.
type Difference struct {
	Reason      string
	Lacks, Adds []string // lines of the result, in order
}

// Run compares the result of c in each mode with its result under one worker.
func Run(t *testing.T, c Case) {
	alone := run(t, c, oneWorker)
	require.Equal(t, c.SetAside, alone.setAside, "the failures with one worker: %q", alone.errors)
	require.NotEmpty(t, alone.lines, "the handler has no effect")
	for _, m := range modesOf(c) {
		t.Run(m.name, func(t *testing.T) {
			var permitted Difference
			if c.InBatch != nil && m == oneBatch {
				permitted = *c.InBatch
			}
			got := run(t, c, m)
			assert.Equal(t, permitted.Lacks, without(alone.lines, got.lines), "lines that only one worker has. %s", permitted.Reason)
			assert.Equal(t, permitted.Adds, without(got.lines, alone.lines), "lines that one worker lacks. %s %q", permitted.Reason, got.errors)
			if m.source == sharedRetries && !slices.Contains(c.SetAside, lonePayment.ID()) {
				assert.Equal(t, alone.loneFailures(), got.loneFailures(), "the failed attempts of the message that is left of a batch")
			}
		})
	}
}

// RequireModes fails unless each mode gives c's handler the batches and the delayed retries that its name says.
func RequireModes(t *testing.T, c Case) {
	for _, m := range append(slices.Concat(modePairs...), oneBatch) {
		got := run(t, c, m)
		assert.Equal(t, m.batches(), got.largestBatch > 1, "%s: the largest batch has %d messages", m.name, got.largestBatch)
		assert.Equal(t, m.retries(), got.retried, "%s: delayed retries", m.name)
	}
}

// without returns a, less one occurrence of each line of b.
func without(a, b []string) (rest []string) {
	b = slices.Clone(b)
	for _, line := range a {
		if i := slices.Index(b, line); i >= 0 {
			b = slices.Delete(b, i, i+1)
		} else {
			rest = append(rest, line)
		}
	}
	return rest
}
