package consumer

import (
	"context"
	"log/slog"
	"time"
)

// afterCommitCall names a function of inbox.AfterCommit in health reports.
const afterCommitCall = "a function of inbox.AfterCommit"

// MessageID implements aftercommit.Handler.
func (c *messageContext) MessageID() string {
	if c.m == nil {
		return ""
	}
	return c.m.ID
}

// WatchAfterCommit implements aftercommit.Handler. The function counts as a running handler, because it
// also keeps a worker, and only a restart ends it if it hangs.
func (c *messageContext) WatchAfterCommit(deadline time.Time) (log *slog.Logger, end func()) {
	m := c.m
	if m == nil {
		m = c.anyOfBatch()
	}
	return c.log.With(attrID, m.ID), c.calls.TrackUntil(afterCommitCall, *m, deadline)
}

// anyOfBatch returns one of the messages of a BatchHandler.
func (c *messageContext) anyOfBatch() *Message {
	for _, m := range c.Value(batchKey{}).(batchIndex)() {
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
