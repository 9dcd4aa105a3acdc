// Package observe calls an operation.Observer so that it cannot break the work it observes.
package observe

import (
	"context"
	"errors"
	"log/slog"

	"github.com/ackafter/ackafter/internal/util/validate"
	"github.com/ackafter/ackafter/operation"
)

var errPanicked = errors.New("panic")

// Do calls work, and reports it to o unless o is nil. A panic in work is reported and propagates.
func Do(ctx context.Context, o operation.Observer, log *slog.Logger, a operation.Activity, work func(context.Context) operation.Result) {
	if validate.IsNil(o) {
		work(ctx)
		return
	}
	var observed context.Context
	var end func(operation.Result)
	logPanic(ctx, log, func() { observed, end = o.Begin(ctx, a) })
	if observed != nil {
		ctx = observed
	}
	result := operation.Result{Err: errPanicked}
	if end != nil {
		defer logPanic(ctx, log, func() { end(result) })
	}
	result = work(ctx)
}

func logPanic(ctx context.Context, log *slog.Logger, call func()) {
	defer func() {
		if v := recover(); v != nil {
			log.WarnContext(ctx, "Config.Observer panicked", "panic", v)
		}
	}()
	call()
}
