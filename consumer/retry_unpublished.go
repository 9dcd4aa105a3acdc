package consumer

import (
	"cmp"
	"maps"
	"sync"
	"time"
)

// unpublishedSet remembers final failures that could not be published as dead letters, so
// that only the publication is repeated. Losing an entry costs one extra attempt.
//
// The final failure is not stored, because its row would then wait for an operator and never reach the
// dead-letter queue. Without this set, each probe of that queue would therefore call the handler again: every
// few seconds for as long as the outage lasts, and beyond the attempts that the Config allows.
type unpublishedSet struct {
	mu        sync.Mutex
	byID      map[string]Failure
	idleSince time.Time // when a poll first found nothing due after the last add
}

func (u *unpublishedSet) add(f Failure) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byID == nil || len(u.byID) > maxRemembered {
		u.byID = map[string]Failure{}
	}
	id := f.Message.ID
	f.Message = nil // it is still in failed_messages
	u.byID[id] = f
	u.idleSince = time.Time{}
}

func (u *unpublishedSet) remove(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.byID, id)
}

func (u *unpublishedSet) get(m *Message) (Failure, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f, ok := u.byID[m.ID]
	return f, ok && f.Attempts == m.Attempt
}

// due reports whether this process is still expected to publish one of the failures.
func (u *unpublishedSet) due() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.byID) > 0 && u.idleSince.IsZero()
}

// expire is called when nothing is due, which means that another process has the messages.
// That process may fail to publish too, so entries are kept for a while. They must be gone
// before a message that was published and sent back can reach its final attempt again.
func (u *unpublishedSet) expire(policy *retryPolicy) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.idleSince = cmp.Or(u.idleSince, time.Now())
	maps.DeleteFunc(u.byID, func(_ string, f Failure) bool {
		return time.Since(u.idleSince) >= min(10*time.Minute, policy.totalDelay(f.Attempts)/2)
	})
}
