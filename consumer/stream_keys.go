package consumer

import (
	"sync"
	"sync/atomic"
	"time"
)

// waitingKeys remembers the keys of one stream whose new messages wait for messages in failed_messages,
// and decides how they wait. It is safe for concurrent use.
//
// With KeepOrder, the messages of a key whose first stored message is not due are stored behind it.
// While the stored ones drain, new ones are held in memory instead, which costs less and lets the
// backlog end. But held messages fill the buffer and stop other keys. So they are held for at most
// holdPhase in each holdCycle, and are otherwise stored in bulk; see untilStoreTurn.
//
// Without KeepOrder, a message is held only while a delayed retry of its key runs.
type waitingKeys struct {
	keepOrder bool
	size      atomic.Int32 // len(keys), so that a healthy stream takes no lock

	mu        sync.Mutex
	keys      map[string]*waitingKey
	storeTurn time.Time // when held messages are stored next
	stored    int       // messages since storeTurn was set
}

type waitingKey struct {
	since  time.Time // when it was first held; zero if it is only blocked
	stores bool      // its next messages are stored instead of held
}

const (
	holdPhase    = time.Second
	holdCycle    = 5 * time.Second
	minHoldDelay = 25 * time.Millisecond

	minStoreInterval  = 50 * time.Millisecond
	maxStoreInterval  = 500 * time.Millisecond
	claimsPerInterval = 25 // a turn takes as long as about three claims

	maxWaitingKeys = 1 << 14 // forgetting one costs a rollback
)

// entry returns the state of key, which it adds if necessary. The caller holds k.mu.
func (k *waitingKeys) entry(key []byte) *waitingKey {
	if w := k.keys[string(key)]; w != nil {
		return w
	}
	if k.keys == nil || len(k.keys) >= maxWaitingKeys {
		k.keys = map[string]*waitingKey{}
	}
	w := new(waitingKey)
	k.keys[string(key)] = w
	k.size.Store(int32(len(k.keys)))
	return w
}

// markBlocked records that the messages of key are stored behind another one.
func (k *waitingKeys) markBlocked(key []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.entry(key)
}

// markFree forgets the keys of ms, except for diverted messages.
func (k *waitingKeys) markFree(ms []*Message, except diversions) {
	if k.size.Load() == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range ms {
		if _, diverted := except[m]; !diverted {
			delete(k.keys, string(m.Key))
		}
	}
	k.size.Store(int32(len(k.keys)))
}

// likelyBehind reports whether the messages of key are probably behind a stored one.
func (k *waitingKeys) likelyBehind(key []byte) bool {
	if !k.keepOrder || k.size.Load() == 0 {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys[string(key)] != nil
}

// hold records that t waits for the retries of its key, and returns the delay until its next claim.
// The delay grows, so that a message is claimed only a few times. claimTime is how long its last claim took.
func (k *waitingKeys) hold(t *task, claimTime time.Duration) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	w := k.entry(t.m.Key)
	if w.since.IsZero() {
		w.since = now
	}
	waited := now.Sub(w.since)
	if !k.keepOrder {
		delay := min(max(waited/2, minHoldDelay), holdPhase)
		if waited > 4*minHoldDelay { // only the claim of a single key can wait in line for its lock
			t.maxBatch = 1
			t.keyWait = delay / 4
		}
		return delay
	}
	if phase := waited % holdCycle; phase < holdPhase {
		return min(max(phase/2, minHoldDelay), holdPhase-phase)
	}
	w.stores = true
	return k.untilStoreTurn(now, claimTime)
}

// untilStoreTurn returns a delay that ends at the same time for all keys, so that they share a batch.
// Storing competes with the retries for connections, so the delay is longer if the database is slow, unless
// the last turn has filled a batch. The caller holds k.mu.
func (k *waitingKeys) untilStoreTurn(now time.Time, claimTime time.Duration) time.Duration {
	if now.Before(k.storeTurn) {
		return k.storeTurn.Sub(now)
	}
	interval := minStoreInterval
	if k.stored < defaultMaxBatch {
		interval = min(max(claimsPerInterval*claimTime, minStoreInterval), maxStoreInterval)
	}
	k.storeTurn = now.Add(interval)
	k.stored = 0
	return interval
}

// hasStoreTurn reports whether the messages of a draining key are now stored instead of held.
func (k *waitingKeys) hasStoreTurn(key []byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.keys[string(key)]
	return w != nil && w.stores
}

// onStored records that a transaction has stored fs without running a handler.
func (k *waitingKeys) onStored(fs batchFailures) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, f := range fs {
		if f.failure.Reason == ReasonBehind {
			k.entry(f.failure.Message.Key).stores = false
			k.stored++
		}
	}
}
