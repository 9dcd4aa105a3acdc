// Package logsample limits how often a log line repeats, so that a failing handler cannot fill a disk.
//
// [New] is the last resort for all lines of a logger, and allows long bursts. A warning about a lasting condition has
// its own [Throttle] or [Throttles].
package logsample

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// Each message text may be logged burst times at once, and then once per interval.
	burst    = 100
	interval = time.Second
	// maxTexts bounds the memory for texts that are not constant.
	maxTexts = 1000
	// attrOmitted is the number of lines with the same text that were dropped before this one.
	attrOmitted = "ackafter.omitted"
)

// New returns a logger that samples the lines of logger, except those at debug level. The loggers that
// are derived from it share its limits.
func New(logger *slog.Logger) *slog.Logger {
	return slog.New(handler{logger.Handler(), &limits{texts: map[string]limit{}}})
}

type handler struct {
	slog.Handler
	limits *limits
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level > slog.LevelDebug {
		omitted, ok := h.limits.allow(r.Message, time.Now())
		if !ok {
			return nil
		}
		if omitted > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int(attrOmitted, omitted))
		}
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.limits}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.limits}
}

type limits struct {
	mu    sync.Mutex
	texts map[string]limit
}

// limit is a token bucket, represented by the time at which it is full again.
type limit struct {
	full    time.Time
	omitted int
}

// allow reports whether a line may be logged, and how many were dropped since the last one.
func (l *limits) allow(text string, now time.Time) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.texts) >= maxTexts {
		clear(l.texts)
	}
	current := l.texts[text]
	used := max(current.full.Sub(now), 0) + interval
	if used > burst*interval {
		current.omitted++
		l.texts[text] = current
		return 0, false
	}
	l.texts[text] = limit{full: now.Add(used)}
	return current.omitted, true
}
