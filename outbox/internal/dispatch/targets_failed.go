package dispatch

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// failedTargets remembers the two targets whose events have failed last. From them, status tells the outage
// of one webhook receiver from that of the service. It is safe for concurrent use.
type failedTargets struct {
	mu     sync.Mutex
	latest []failedTarget // the latest first
}

type failedTarget struct {
	receiver string // empty for a broker
	at       time.Time
}

// record adds an event that has failed, or was stored behind a failed one. A retry counts for the time
// of its event, because some receiver is always down for good.
func (f *failedTargets) record(e *entry) {
	target := failedTarget{at: time.Now()}
	if e.failedID != "" {
		target.at = e.Time
	}
	if e.target.Concurrency > 0 {
		target.receiver = e.target.Name
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.latest = append(f.latest, target)
	slices.SortStableFunc(f.latest, func(a, b failedTarget) int { return b.at.Compare(a.at) })
	f.latest = slices.CompactFunc(f.latest, func(a, b failedTarget) bool { return a.receiver == b.receiver })
	f.latest = f.latest[:min(len(f.latest), 2)]
}

// sample hashes the names, which may be URLs with secrets.
func (f *failedTargets) sample() (targets []heartbeat.FailedTarget) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, failed := range f.latest {
		target := heartbeat.FailedTarget{Seconds: time.Since(failed.at).Seconds()}
		if failed.receiver != "" {
			sum := sha256.Sum256([]byte(failed.receiver))
			target.Receiver = hex.EncodeToString(sum[:4])
		}
		targets = append(targets, target)
	}
	return targets
}
