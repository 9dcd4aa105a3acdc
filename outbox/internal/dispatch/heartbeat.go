package dispatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
)

// operatorState is what a dispatcher shares with its heartbeat. It is safe for concurrent use.
type operatorState struct {
	pause                   atomic.Pointer[heartbeat.Pause] // nil unless an operator has paused the destination
	published, failed, late atomic.Int64
	lastError               atomic.Pointer[string]
	failedTargets           failedTargets
}

// paused reports whether the dispatcher must not begin a batch.
func (o *operatorState) paused() bool { return o.pause.Load() != nil }

// count records the outcome of events whose settlement is committed. An event that fails again is not counted again.
func (o *operatorState) count(entries []*entry) {
	var published, failed, late int64
	cutoff := time.Now().Add(-heartbeat.MinWait)
	for _, e := range entries {
		leftOutbox := e.settled() && e.failedID == ""
		if leftOutbox && e.Time.Before(cutoff) {
			late++
		}
		if e.failure != nil {
			o.failedTargets.record(e)
		}
		if e.state == confirmed {
			published++
		} else if e.failure != nil && e.failure.reason != consumer.ReasonBehind {
			text := e.failure.text
			o.lastError.Store(&text)
			if e.attempts <= 0 {
				failed++
			}
		}
	}
	o.published.Add(published)
	o.failed.Add(failed)
	o.late.Add(late)
}

// startHeartbeat begins to report the dispatcher's state.
func (d *Dispatcher) startHeartbeat(ctx context.Context) *heartbeat.Heartbeat {
	return heartbeat.Start(ctx, heartbeat.Config{
		Kind:        heartbeat.Dispatcher,
		Subscriber:  d.cfg.subscriber(),
		Identity:    d.identity,
		Store:       workertable.New(d.cfg.Pool, d.cfg.Schema),
		Sample:      d.sample,
		Obey:        d.obey,
		Interval:    d.cfg.HeartbeatInterval,
		MayBeIdle:   d.cfg.MayBeIdle,
		StopTimeout: min(2*time.Second, d.cfg.AbandonTimeout/5),
		Logger:      d.cfg.Logger,
	})
}

func (d *Dispatcher) obey(pauses []heartbeat.Pause) {
	var whole *heartbeat.Pause
	if len(pauses) > 0 && pauses[0].Topic == "" {
		whole = &pauses[0]
	}
	d.health.operator.pause.Store(whole)
	d.Wake()
}

// sample omits the names of the streams, which are targets and may be URLs with secrets.
func (d *Dispatcher) sample() heartbeat.Sample {
	h := d.Health()
	s := heartbeat.Sample{
		State:          string(h.State),
		Reason:         h.Reason,
		StateSeconds:   time.Since(h.Since).Seconds(),
		Handled:        d.health.operator.published.Load(),
		Failed:         d.health.operator.failed.Load(),
		Late:           d.health.operator.late.Load(),
		CallsReceivers: d.targets.hasReceivers(),
	}
	if d.claimed.Load() {
		s.Outlet = d.cfg.Outlet
	}
	if d.targets.local == nil {
		s.FailedTargets = d.health.operator.failedTargets.sample()
	}
	if text := d.health.operator.lastError.Load(); text != nil {
		s.LastError = *text
	}
	if len(h.Overdue) > 0 {
		s.Longest = &heartbeat.Call{
			MessageID:      h.Overdue[0].ID,
			Seconds:        (time.Since(h.Overdue[0].Since) + d.cfg.PublishTimeout).Seconds(),
			TimeoutSeconds: d.cfg.PublishTimeout.Seconds(),
		}
	}
	return s
}
