package sandbox

import (
	"context"
	"log/slog"
	"strings"

	"github.com/ackafter/ackafter/internal/tracing/steptrace"
)

// StepTracer returns the tracer for a steps.Store.
func (tr *Tracer) StepTracer() steptrace.Tracer { return tr.Run.Provider }

// StepLogger returns the logger for a steps.Store. It records warnings, and passes them on to next.
func (tr *Tracer) StepLogger(next *slog.Logger) *slog.Logger {
	return slog.New(warningRecorder{Handler: next.Handler(), run: tr.Run})
}

// StepWarning is a warning that package steps has logged.
type StepWarning struct{ Step, Message string }

// keptWarning begins the warning of a step that cannot release its transaction. Its handler is correct, and a failed test
// would tempt the user to delete a lock.
const keptWarning = "a step keeps its connection"

type warningRecorder struct {
	slog.Handler
	run  *Run
	step string
}

func (h warningRecorder) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || h.Handler.Enabled(ctx, level)
}

func (h warningRecorder) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn && !strings.HasPrefix(r.Message, keptWarning) {
		h.run.note(func(seen *Record) { seen.StepWarnings = append(seen.StepWarnings, StepWarning{h.step, r.Message}) })
	}
	if !h.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h warningRecorder) WithAttrs(attrs []slog.Attr) slog.Handler {
	step := h.step
	for _, attr := range attrs {
		if attr.Key == "step" {
			step = attr.Value.String()
		}
	}
	return warningRecorder{h.Handler.WithAttrs(attrs), h.run, step}
}
