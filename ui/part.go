package ui

import (
	"context"
	"errors"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// tooSlowError is shown in place of a part of a page.
type tooSlowError struct {
	command string // of the CLI
	cause   error
}

func (e tooSlowError) Error() string {
	return "This part of the page took too long. Run `ackafter " + e.command + "` to see it. Cause: " + e.cause.Error()
}

func isTooSlow(err error) bool { return errors.As(err, new(tooSlowError)) }

// readPart reads one part of a page, which command also prints. It leaves a sixth of the time until the deadline of
// ctx for the other parts. They run one after another, because the UI may share a small pool with workers.
func readPart[T any](ctx context.Context, command string, read func(context.Context) (T, error)) (T, error) {
	deadline, _ := ctx.Deadline() // serve has set one
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(-time.Until(deadline)/6))
	defer cancel()
	part, err := read(ctx)
	if errors.Is(err, context.DeadlineExceeded) || pgerr.Is(err, pgerr.QueryCanceled) {
		return part, tooSlowError{command, err}
	}
	return part, err
}
