package stubinbox

import (
	"context"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/slowcall"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

type (
	// Session is the result of consumer.Inbox.Session.
	Session[Tx any] = inboxlink.Session[Tx, *consumer.Message, consumer.Verdict]
	// Control is the result of consumer.Inbox.Control.
	Control[Tx any] = inboxlink.TxControl[Tx, *consumer.Message, consumer.Failure, consumer.Verdict]
	// ProcessFunc runs one transaction, like inbox.Inbox.Process.
	ProcessFunc[Tx any] = func(ctx context.Context, subscriber string, ms []*consumer.Message,
		apply func(context.Context, Tx, []*consumer.Message) error) ([]consumer.Verdict, error)
)

// PerCall returns a session that calls process for each batch, and never claims in advance.
func PerCall[Tx any](subscriber string, process ProcessFunc[Tx]) Session[Tx] {
	return perCall[Tx]{subscriber, process}
}

type perCall[Tx any] struct {
	subscriber string
	process    ProcessFunc[Tx]
}

func (s perCall[Tx]) Process(ctx context.Context, ms []*consumer.Message, apply func(context.Context, Tx, []*consumer.Message) error,
	_ func() []*consumer.Message, _ inboxlink.ClaimOptions) ([]consumer.Verdict, error) {
	return s.process(ctx, s.subscriber, ms, apply)
}

func (perCall[Tx]) DuplicateAge(*consumer.Message) time.Duration { return 0 }

func (perCall[Tx]) Close(context.Context) {}

// PlainControl controls a transaction that queues no statements, and sets no message aside within its batch.
type PlainControl[Tx any] struct{ Tx Tx }

// For implements inboxlink.TxControl.
func (c PlainControl[Tx]) For(*consumer.Message) Tx { return c.Tx }

// Flush implements inboxlink.TxControl.
func (PlainControl[Tx]) Flush(context.Context, func(error) error) error { return nil }

// SetAside implements inboxlink.TxControl.
func (PlainControl[Tx]) SetAside(consumer.Failure) bool { return false }

// Conflict implements inboxlink.TxControl.
func (PlainControl[Tx]) Conflict() error { return nil }

// KeyDraining implements inboxlink.TxControl.
func (PlainControl[Tx]) KeyDraining([]byte) bool { return false }

// KnownDuplicate implements inboxlink.TxControl.
func (PlainControl[Tx]) KnownDuplicate(*consumer.Message) bool { return false }

// AllowRelinquish implements inboxlink.TxControl.
func (PlainControl[Tx]) AllowRelinquish(context.Context, *slowcall.Permit) {}

// VerdictByPosition implements inboxlink.TxControl.
func (PlainControl[Tx]) VerdictByPosition() consumer.Verdict { return 0 }
