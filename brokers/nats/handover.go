package nats

import (
	"fmt"
	"time"

	"github.com/ackafter/ackafter/consumer"
)

// handOverAfter is how long a pinned worker that cannot work keeps the consumer from a standby.
const handOverAfter = 20 * time.Second

// errHandedOver ends the subscription of a pinned worker that cannot work.
var errHandedOver = fmt.Errorf("nats: %w: leaving the consumer to a standby, which the outage may not affect", errLost)

// mustHandOver reports whether a pinned worker must let a standby try, because its outage may not affect that one.
//
// A worker does that once, until it has settled a message again, so an outage of all replicas ends with one of them
// keeping the pin. Each handover uses a delivery, so there is none under a MaxDeliver.
func (s *subscription) mustHandOver() bool {
	settled := s.stream.settled.Swap(false)
	if settled {
		s.source.handedOver = false
	}
	if settled || s.pin == "" || s.stream.held() == 0 || !s.source.runnerWaits() {
		s.worked = time.Now()
		return false
	}
	hasStandby := s.info.NumWaiting > 0 // this worker has no pull request while it reads the consumer's state
	return hasStandby && s.info.Config.MaxDeliver <= 0 && !s.source.handedOver && time.Since(s.worked) > handOverAfter
}

// runnerWaits reports whether the runner waits for something other than an operator or this source.
func (s *Source) runnerWaits() bool {
	health := s.plan.Load().Health
	if health == nil || s.status.health() != nil {
		return false
	}
	h := health()
	return h.State == consumer.Paused && !h.PausedByOperator
}
