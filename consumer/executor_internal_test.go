package consumer

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// panicking is a transaction whose queued statements cannot be sent.
type panicking struct {
	inboxlink.TxControl[panicking, *Message, Failure, Verdict]
}

func (panicking) Flush(context.Context, func(error) error) error { panic("wrong") }

type panickingInbox struct{ Inbox[panicking] }

func (panickingInbox) Control(tx panicking) inboxlink.TxControl[panicking, *Message, Failure, Verdict] {
	return tx
}

func TestFlushThatPanicsIsAFailedAttempt(t *testing.T) {
	e := &executor[panicking]{
		inbox:    panickingInbox{},
		classify: func(err error) error { return err },
		pauses:   new(pauseSwitch),
		handler:  HandlerFunc[panicking](func(context.Context, panicking, *Message) error { return nil }),
	}
	inv := &invocation{fresh: []*Message{{ID: "m1"}}}
	var err *PanicError
	require.ErrorAs(t, e.handleAndFlush(t.Context(), nil, panicking{}, inv), &err)
	require.Equal(t, "wrong", err.Value)
}
