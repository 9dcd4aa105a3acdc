package txguard

import (
	"context"
	"log/slog"
	"sync"

	"github.com/ackafter/ackafter/internal/plaintext"
	"github.com/ackafter/ackafter/internal/postgres/sqlscan"
)

// SessionWarner logs the statements of handlers whose setting stays on the pooled connection, once for each
// setting. It is safe for concurrent use.
type SessionWarner struct {
	log *slog.Logger

	mu     sync.Mutex
	warned map[string]bool
}

// maxSessionWarnings bounds a SessionWarner, because a program can compute the names of settings.
const maxSessionWarnings = 100

// NewSessionWarner returns a SessionWarner that logs to log.
func NewSessionWarner(log *slog.Logger) *SessionWarner {
	return &SessionWarner{log: log, warned: map[string]bool{}}
}

type sessionWarnerKey struct{}

// Watch returns a context in which [Conn.Run] reports to w.
func (w *SessionWarner) Watch(ctx context.Context) context.Context {
	return context.WithValue(ctx, sessionWarnerKey{}, w)
}

// sessionWarnerOf returns nil unless ctx comes from [SessionWarner.Watch].
func sessionWarnerOf(ctx context.Context) *SessionWarner {
	w, _ := ctx.Value(sessionWarnerKey{}).(*SessionWarner)
	return w
}

// inspect takes a statement of subscriber, which is empty for a request.
func (w *SessionWarner) inspect(subscriber, sql string, args []any) {
	change, found := sqlscan.ChangesSession(sql, args)
	if !found || !w.isNew(change.Setting) {
		return
	}
	log := w.log
	if subscriber != "" {
		log = log.With("ackafter.subscriber", subscriber)
	}
	log.Warn("a handler has changed a setting of its connection, which now also applies to other handlers and queries: "+
		"use `set local`, or set_config with true", "statement", plaintext.Short(change.Statement, 200))
}

func (w *SessionWarner) isNew(setting string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.warned[setting] || len(w.warned) >= maxSessionWarnings {
		return false
	}
	w.warned[setting] = true
	return true
}
