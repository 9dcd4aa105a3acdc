package status

import (
	"slices"
	"time"
)

// isRecent reports whether w runs, or has ended so recently that a successor may know less.
func (w Worker) isRecent(now time.Time) bool {
	return w.Presence == Alive || now.Sub(w.SeenAt) < handover
}

// witnesses returns the workers whose reports describe the present: those that run, and their predecessors.
// While none runs, the predecessors count only until a restart is overdue.
func (s *Subscriber) witnesses(now time.Time) []Worker {
	return filter(s.Workers, func(w Worker) bool { return (s.Running > 0 || s.isRestarting(now)) && w.isRecent(now) })
}

// isRestarting reports whether the last worker has stopped cleanly, and so recently that a successor may follow.
func (s *Subscriber) isRestarting(now time.Time) bool {
	last := s.Workers[0]
	return last.Presence == Stopped && !s.Idle() && now.Sub(last.SeenAt) < grace
}

func (w Worker) succeededWithin(d time.Duration) bool {
	return w.SucceededSeconds != nil && seconds(*w.SucceededSeconds) < d
}

// succeededWithin reports whether a running worker has handled a message within d. The states of
// the workers do not show that: a standby is running, and a stalled worker may serve its other streams.
func (s *Subscriber) succeededWithin(d time.Duration) bool {
	return slices.ContainsFunc(s.alive(), func(w Worker) bool { return w.succeededWithin(d) })
}

// succeededDuring reports whether a message has succeeded during a problem that has lasted for d. It ignores
// the first seconds, in which the handlers that were already running finish.
func (s *Subscriber) succeededDuring(d time.Duration) bool { return s.succeededWithin(d - grace/2) }
