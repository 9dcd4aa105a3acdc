package consumer

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/heartbeat"
)

// startHeartbeat applies the operator's pauses and begins to report the runner's state. store is nil
// if the inbox has none.
func (r *Runner[Tx]) startHeartbeat(ctx context.Context, store heartbeat.Store) *heartbeat.Heartbeat {
	return heartbeat.Start(ctx, store, heartbeat.Config{
		Kind:        heartbeat.Runner,
		Subscriber:  r.cfg.Subscriber,
		Sample:      r.sample,
		Obey:        r.obey,
		StopTimeout: min(2*time.Second, cmp.Or(r.cfg.StopWithin/8, 2*time.Second)),
		Logger:      r.log.Logger,
	})
}

func (r *Runner[Tx]) obey(pauses []heartbeat.Pause) {
	var request pauseRequest
	for _, p := range pauses {
		if p.Topic != "" {
			request.topics = append(request.topics, p.Topic)
			continue
		}
		request.all = true
		request.reason = p.String()
		request.since = p.Since
	}
	r.pauses.setRemote(request)
}

func (r *Runner[Tx]) sample() heartbeat.Sample {
	h := r.Health()
	outcomes := &r.worker.notifier.outcomes
	duplicates := outcomes.duplicates.Load() // first, so that it never exceeds Handled
	s := heartbeat.Sample{
		Duplicates:    duplicates,
		State:         string(h.State),
		Reason:        h.Reason,
		StateSeconds:  time.Since(h.Since).Seconds(),
		StreamCount:   len(h.Streams),
		Handled:       outcomes.handled.Load(),
		Failed:        outcomes.failed.Load(),
		Unstored:      len(h.Unstored),
		FallingBehind: h.FallingBehind,
		Lag:           r.monitor.source.lag(),
	}
	for _, stream := range h.Streams {
		s.Streams = append(s.Streams, stream.Name)
		s.Retrying += stream.Retrying
	}
	if call, ok := r.monitor.handlers.Oldest(); ok {
		s.Longest = &heartbeat.Call{
			MessageID:      call.Message.ID,
			Seconds:        time.Since(call.Started).Seconds(),
			TimeoutSeconds: r.cfg.HandlerTimeout.Seconds(),
		}
	}
	return s
}

// lag returns nil if neither the source nor one that it wraps knows its lag.
func (v *sourceView) lag() *heartbeat.Lag {
	lag := lagOf(v.source)
	for _, announced := range v.announced() {
		if inner, ok := announced.(Source); ok && lag == nil {
			lag = lagOf(inner)
		}
	}
	return lag
}

// lagOf returns nil if the source does not know its lag.
func lagOf(source Source) *heartbeat.Lag {
	if partitions, ok := optional[partitionLagReporter](source); ok {
		var total *heartbeat.Lag // stays nil without partitions, as while joining a group
		partitions.ReportLag(func(_ string, _ int, lag int64) {
			if total == nil {
				total = new(heartbeat.Lag)
			}
			total.Messages += lag
		})
		return total
	}
	if queue, ok := optional[backlogReporter](source); ok {
		if ready, unacknowledged, known := queue.Backlog(); known {
			return &heartbeat.Lag{Messages: ready + unacknowledged, Shared: true, Own: unacknowledged}
		}
	}
	return nil
}

// outcomeCounts counts settled messages for heartbeats. A message that only waits, behind another
// or because it was postponed, is neither handled nor failed.
type outcomeCounts struct{ handled, duplicates, failed atomic.Int64 }

func (c *outcomeCounts) add(verdict Verdict, reason Reason) {
	switch {
	case verdict == Duplicate:
		c.handled.Add(1)
		c.duplicates.Add(1)
	case verdict != SetAside:
		c.handled.Add(1)
	case !reason.isWaiting():
		c.failed.Add(1)
	}
}

func (c *outcomeCounts) addBatch(ms []*Message, verdicts []Verdict, setAside batchFailures) {
	var handled, duplicates int64
	for i, m := range ms {
		switch verdicts[i] {
		case SetAside:
			c.add(SetAside, setAside.of(m).failure.Reason)
		case Duplicate:
			handled++
			duplicates++
		default:
			handled++
		}
	}
	c.handled.Add(handled)
	c.duplicates.Add(duplicates)
}
