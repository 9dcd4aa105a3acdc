package consumer

import (
	"context"
	"log/slog"
	"time"
)

// overtakeDetector warns when a message is processed while an earlier one with its key is in
// failed_messages, which can happen unless Config.KeepOrder is set. It knows only the latest messages
// that this runner has set aside. It is safe for concurrent use.
type overtakeDetector struct {
	keepOrder bool
	slack     time.Duration             // how long after its due time a message is assumed to be still stored
	stored    remembered[storedMessage] // by key
	warning   logThrottle
}

type storedMessage struct {
	id      string
	expires time.Time // when another process may have retried the message; zero for never
}

// stillStored reports whether s describes a message that is expected to be in failed_messages.
func (s storedMessage) stillStored() bool {
	if s.id == "" {
		return false
	}
	return s.expires.IsZero() || !time.Now().After(s.expires)
}

// add records a message that was stored in failed_messages. It ignores a postponed
// message, whose handler asked for later ones to go first.
func (d *overtakeDetector) add(f Failure) {
	if d.keepOrder || len(f.Message.Key) == 0 || f.Reason == ReasonWaiting {
		return
	}
	entry := storedMessage{id: f.Message.ID}
	if f.RetryIn >= 0 {
		entry.expires = time.Now().Add(f.RetryIn).Add(d.slack)
	}
	d.stored.put(string(f.Message.Key), entry)
}

// processed logs the message that m has overtaken, if any. Each call of add is reported at most once.
func (d *overtakeDetector) processed(ctx context.Context, log messageLog, m *Message) {
	if d.keepOrder || len(m.Key) == 0 {
		return
	}
	earlier := d.stored.forget(string(m.Key))
	if earlier.stillStored() && d.warning.allow() {
		log.LogAttrs(ctx, slog.LevelWarn, "message overtook an earlier one with its key that was set aside; set Config.KeepOrder if order matters",
			append(messageAttrs(m), slog.String("ackafter.overtaken_id", earlier.id))...)
	}
}

// remove forgets m, which has left failed_messages.
func (d *overtakeDetector) remove(m *Message) {
	if d.stored.get(string(m.Key)).id == m.ID {
		d.stored.forget(string(m.Key))
	}
}
