package txrules

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"sync/atomic"

	"github.com/ackafter/ackafter/internal/handlertx/fence"
	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
)

// WriteInStep starts the text of [ErrWriteInStep]. It is stored in a step's error, and must not change.
const WriteInStep = "a step's function or compensation must not write through the handler's transaction"

// ErrWriteInStep reports a change that a retry would lose, because it gets the step's result without running its function.
var ErrWriteInStep = errors.New(WriteInStep + " or call inbox.AfterCommit, because a retry skips that function: " +
	"do so after the step has returned, and deploy that before you resolve the step")

// stepFunctions counts the functions of steps that a transaction's handler is running, and the writes that they have tried.
type stepFunctions struct {
	running       atomic.Int32
	refusedWrites atomic.Int32
}

// RunStep calls f, the function of a step, and rejects its writes through the transaction of c. It returns ErrWriteInStep
// if there was one, even if f has ignored that error. A write does not identify its step, so all steps that are running
// at that moment fail.
func RunStep(c *txguard.Caller, f func()) error {
	r := rulesOf(c)
	if r == nil {
		f()
		return nil
	}
	functions := &r.functions
	before := functions.refusedWrites.Load()
	functions.running.Add(1)
	defer functions.running.Add(-1)
	callStepFunction(f)
	if functions.refusedWrites.Load() != before {
		return ErrWriteInStep
	}
	return nil
}

// CheckStatement implements txguard.Rules. It is CheckWrite for SQL, which may only read.
func (r *Rules) CheckStatement(ctx context.Context, sql string) error {
	if r.functions.running.Load() == 0 || !sqlscan.Writes(sql) {
		return nil
	}
	return r.CheckWrite(ctx)
}

// CheckWrite implements txguard.Rules. It returns ErrWriteInStep if its caller is the function of a step.
//
// The context does not suffice, because that function can use the handler's, and inbox.Queue takes none. Nor
// can every write be rejected while a step runs: a handler that pays in parallel books one payment during the call for
// another. The stack tells these cases apart.
func (r *Rules) CheckWrite(ctx context.Context) error {
	if r.functions.running.Load() == 0 {
		return nil
	}
	if _, hasStepContext := fence.StepFrom(ctx); !hasStepContext && !withinStepFunction() {
		return nil
	}
	r.functions.refusedWrites.Add(1)
	return ErrWriteInStep
}

// callStepFunction marks the stack for withinStepFunction.
//
//go:noinline
func callStepFunction(f func()) { f() }

// withinStepFunction reports whether callStepFunction is on the stack of the calling goroutine.
func withinStepFunction() bool {
	marker := runtime.FuncForPC(reflect.ValueOf(callStepFunction).Pointer()).Name()
	const maxDepth = 512
	callers := make([]uintptr, maxDepth)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, more := frames.Next()
		if frame.Function == marker || !more {
			return frame.Function == marker
		}
	}
}
