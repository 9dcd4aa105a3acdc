// Package aftercommit calls the functions of inbox.AfterCommit, and lets the runner watch them.
//
// Package txguard collects the functions of a transaction, and decides which of them remain at its commit.
package aftercommit

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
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
	WatchAfterCommit(deadline time.Time) (end func())
	// Logger returns a logger that identifies the message.
	Logger() *slog.Logger
	// BeginStep returns an error if the handler must not run a step, because it shares its transaction.
	// batched describes the innermost transaction, which a function of inbox.AfterCommit may have begun.
	BeginStep(batched bool) error
	// BeginCall reports a command.Call, in case the consumer was set up without knowing of it.
	BeginCall()
	// Age returns for how long the message has been failing or postponed, as the limit of consumer.Postpone measures it.
	Age() time.Duration
}

// HandlerOf returns the Handler that owns ctx, or nil if ctx does not come from a runner.
func HandlerOf(ctx context.Context) Handler {
	h, _ := ctx.Value(Key{}).(Handler)
	return h
}

// TxKey is the context key of the [Tx].
type TxKey struct{}

// Tx is a transaction that the library commits. Package txguard implements it.
type Tx interface {
	// AfterCommit returns nil until a handler registers a function. It does not block.
	AfterCommit() *List
}

// ListOf returns the List of the transaction that owns ctx, or nil if it has none.
func ListOf(ctx context.Context) *List {
	if tx, ok := ctx.Value(TxKey{}).(Tx); ok {
		return tx.AfterCommit()
	}
	return nil
}

// List has the functions of one transaction. Only the goroutine that commits may use its fields.
type List struct {
	Funcs []Func // set when the handlers have returned

	// CancelHandler, if not nil, cancels the handlers' context. That context outlives the handlers, because
	// a function may have captured it, and so it must be canceled at the functions' deadline.
	CancelHandler context.CancelFunc

	running atomic.Pointer[Func]
}

const expiredWarning = "functions of inbox.AfterCommit have passed their deadline, and may not have done their work: " +
	"all functions of a transaction share one timeout, so lower MaxBatch, or move slow work to the outbox"

// Call calls the functions in order. They share one deadline, so that a large batch does not delay a shutdown or
// a rebalance longer than a single message. log is for functions that no runner watches; nil means slog.Default.
func (l *List) Call(timeout time.Duration, log *slog.Logger) {
	deadline := time.Now().Add(timeout)
	if l.CancelHandler != nil {
		timer := time.AfterFunc(timeout, l.CancelHandler)
		defer timer.Stop()
	}
	defer l.running.Store(nil)
	warned := false
	for i := range l.Funcs {
		f := &l.Funcs[i]
		l.running.Store(f)
		f.call(deadline, log)
		if !warned && !time.Now().Before(deadline) {
			warned = true
			f.logger(log).WarnContext(f.Ctx, expiredWarning, "ackafter.functions", len(l.Funcs)-i, "ackafter.timeout", timeout.String())
		}
	}
}

func (f *Func) call(deadline time.Time, log *slog.Logger) {
	ctx := context.WithValue(context.WithoutCancel(f.Ctx), runningKey{}, true)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if h := HandlerOf(ctx); h != nil {
		end := h.WatchAfterCommit(deadline)
		defer end()
	}
	defer func() {
		if v := recover(); v != nil {
			f.logger(log).WarnContext(ctx, "a function of inbox.AfterCommit panicked", "error", v, "exception.stacktrace", string(debug.Stack()))
		}
	}()
	f.F(ctx)
}

func (f *Func) logger(fallback *slog.Logger) *slog.Logger {
	if h := HandlerOf(f.Ctx); h != nil {
		return h.Logger()
	}
	return cmp.Or(fallback, slog.Default())
}

type runningKey struct{}

// Running reports whether ctx is the context of a function that [List.Call] has called, or that of a handler
// whose function is running now. Another handler of the batch does not count, because it may have failed.
func Running(ctx context.Context) bool {
	if ctx.Value(runningKey{}) != nil {
		return true
	}
	l := ListOf(ctx)
	if l == nil {
		return false
	}
	f := l.running.Load()
	return f != nil && HandlerOf(f.Ctx) == HandlerOf(ctx)
}
