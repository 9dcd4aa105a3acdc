package consumer

import (
	"context"
	"log/slog"
	"time"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
)

// afterCommitCall names a function of inbox.AfterCommit in health reports.
const afterCommitCall = "a function of inbox.AfterCommit"

// releaseContext cancels ctx, the context of handlers that have returned. If a function of inbox.AfterCommit may
// have captured it, that is left to endContext.
func (inv *invocation) releaseContext(ctx context.Context, cancel context.CancelFunc) {
	functions := aftercommit.ListOf(ctx)
	if functions == nil || inv.handlerErr != nil {
		cancel()
		return
	}
	inv.endContext() // of an earlier try, if the inbox has called apply again
	inv.cancel = cancel
	functions.CancelHandler = cancel
}

// endContext cancels a context that has outlived its handlers. It must be called when the inbox has returned.
func (inv *invocation) endContext() {
	if inv.cancel != nil {
		inv.cancel()
		inv.cancel = nil
	}
}

// MessageID implements aftercommit.Handler.
func (c *messageContext) MessageID() string {
	if c.m == nil {
		return ""
	}
	return c.m.ID
}

// WatchAfterCommit implements aftercommit.Handler. The function counts as a running handler, because it
// also keeps a worker, and only a restart ends it if it hangs.
func (c *messageContext) WatchAfterCommit(deadline time.Time) (end func()) {
	return c.calls.TrackUntil(afterCommitCall, *c.anyMessage(), deadline)
}

// Logger implements aftercommit.Handler.
func (c *messageContext) Logger() *slog.Logger { return c.log.With(attrID, c.anyMessage().ID) }

// anyMessage returns the handler's message, or one of the messages of a BatchHandler.
func (c *messageContext) anyMessage() *Message {
	if c.m != nil {
		return c.m
	}
	for _, m := range c.batch.byID() {
		return m
	}
	return new(Message)
}

// hungAfterCommit describes the oldest overdue function of inbox.AfterCommit, or returns "".
func (m *monitor) hungAfterCommit() string {
	for _, c := range m.handlers.Overdue(maxListed) {
		if c.Name == afterCommitCall {
			return describeCall(c)
		}
	}
	return ""
}

// overdueAfterCommit logs a function of inbox.AfterCommit that ignores its deadline.
func (l messageLog) overdueAfterCommit(ctx context.Context, m *Message, deadline time.Time) {
	l.LogAttrs(ctx, slog.LevelError, afterCommitCall+" is still running long after its deadline: "+
		"its message is committed, but it keeps a worker and delays the acknowledgement",
		slog.String(attrID, m.ID), slog.String(attrPosition, m.Position),
		duration("ackafter.overdue_for", time.Since(deadline).Round(time.Second)))
}
