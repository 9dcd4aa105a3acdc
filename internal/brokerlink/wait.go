package brokerlink

import "context"

// Wait describes why a runner does not settle its messages, through no fault of theirs. A source
// whose broker counts deliveries uses it to avoid receiving the same messages again and again.
type Wait struct {
	// Reason is for logs and health reports.
	Reason string
	// Partial means that only some messages wait, and the runner can process others.
	Partial bool
	// Starved means that every message that the runner holds has failed, and that it has room for
	// later ones, which may succeed.
	Starved bool
	// Over reports whether the wait has ended. It is nil if the runner can find that out only by
	// retrying its messages, and so must keep them.
	Over func() bool
}

// Probes reports whether the runner needs its messages to detect the end of w.
func (w *Wait) Probes() bool { return w != nil && w.Over == nil }

// IsTotalOutage reports whether all messages wait for something that may be available to another worker.
func (w *Wait) IsTotalOutage() bool { return w.Probes() && !w.Partial }

// WaitReporter returns the current wait, or nil. It is safe for concurrent use and does not block.
type WaitReporter func() *Wait

// WaitReporterOf returns the reporter of ctx, or one that never reports a wait.
func WaitReporterOf(ctx context.Context) WaitReporter {
	if r := RunnerOf(ctx).Wait; r != nil {
		return r
	}
	return func() *Wait { return nil }
}
