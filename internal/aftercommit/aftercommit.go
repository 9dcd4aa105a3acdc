// Package aftercommit calls the functions of inbox.AfterCommit, and lets the runner watch them.
//
// Package txguard collects the functions of a transaction, and decides which of them remain at its commit.
package aftercommit

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/debug"
	"time"
)

// Func is a function that a handler has registered. It stores the handler's context, because it
// is called with that context's values.
type Func struct {
	Ctx context.Context
	F   func(context.Context)
}

// Key is the context key of the [Handler].
type Key struct{}

// Handler is one call of a message's handler. Package consumer implements it.
type Handler interface {
	// MessageID returns the ID of the message, or "" for a BatchHandler with several.
	MessageID() string
	// WatchAfterCommit lists a function in the runner's health report until end is called.
	// log identifies the message.
	WatchAfterCommit(deadline time.Time) (log *slog.Logger, end func())
}

// HandlerOf returns the Handler that owns ctx, or nil if ctx does not come from a runner.
func HandlerOf(ctx context.Context) Handler {
	h, _ := ctx.Value(Key{}).(Handler)
	return h
}

// CallAll calls fs in order. They share one deadline, so that a large batch is not delayed longer than a
// single message. log reports the panic of a function that no runner watches; nil means slog.Default.
func CallAll(fs []Func, timeout time.Duration, log *slog.Logger) {
	deadline := time.Now().Add(timeout)
	for _, f := range fs {
		f.call(deadline, cmp.Or(log, slog.Default()))
	}
}

func (f Func) call(deadline time.Time, log *slog.Logger) {
	ctx := context.WithValue(context.WithoutCancel(f.Ctx), runningKey{}, true)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if h := HandlerOf(ctx); h != nil {
		var end func()
		log, end = h.WatchAfterCommit(deadline)
		defer end()
	}
	defer func() {
		if v := recover(); v != nil {
			log.WarnContext(ctx, "a function of inbox.AfterCommit panicked", "error", v, "exception.stacktrace", string(debug.Stack()))
		}
	}()
	f.F(ctx)
}

type runningKey struct{}

// Running reports whether ctx is the context of a function that [CallAll] has called.
func Running(ctx context.Context) bool { return ctx.Value(runningKey{}) != nil }
