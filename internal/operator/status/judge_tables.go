package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/util/plaintext"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// This file judges the two queues in PostgreSQL: the outbox and the stored webhooks. The table shows the
// age and the arrivals of a backlog, and the workers that read it report its outflow.

// link finds the consumer of each local destination and of each webhook source.
func (s *Status) link() {
	for _, sub := range s.Destinations {
		destination, _ := Destination(sub.Name)
		consumer := s.consumerOf(sub.Name, brokerlink.LocalSubscription(destination))
		hasMovedToBroker := consumer != nil && consumer.Running == 0 && sub.Running > 0
		if consumer == nil || hasMovedToBroker {
			continue
		}
		sub.consumer = consumer
		consumer.Local = append(consumer.Local, sub.Name)
		if !slices.Contains(s.Unreadable, "outbox") {
			consumer.table = &sub.Waiting
		}
	}
	for _, source := range s.webhookSources {
		if consumer := s.webhookConsumer(source); consumer != nil && !slices.Contains(s.Unreadable, "webhook_deliveries") {
			consumer.table = s.webhookQueue(source)
		}
	}
}

// LocalConsumer returns the name of the consumer that reads a local destination, or "".
func (s *Subscriber) LocalConsumer() string {
	if s.consumer == nil {
		return ""
	}
	return s.consumer.Name
}

func (s *Status) webhookQueue(source string) *Queue {
	if i := slices.IndexFunc(s.Webhooks, func(w Webhooks) bool { return w.Source == source }); i >= 0 {
		return &s.Webhooks[i].Queue
	}
	return new(Queue)
}

func (s *Status) webhookConsumer(source string) *Subscriber {
	return s.consumerOf("webhook "+source, brokerlink.WebhookSubscriptionPrefix(source))
}

// consumerOf returns the subscriber that reads a table, or that has read it last, or nil. Behind a
// wrapper without Unwrap, workers report only their streams.
func (s *Status) consumerOf(stream, subscription string) (found *Subscriber) {
	reads := func(w Worker) bool {
		hasPrefix := func(s string) bool { return strings.HasPrefix(s, subscription) }
		return slices.Contains(w.Streams, stream) || slices.ContainsFunc(w.Subscriptions, hasPrefix)
	}
	var latest time.Time
	for _, sub := range s.Subscribers {
		workers := sub.Workers
		if sub.Running > 0 {
			workers = sub.alive()
		}
		if i := slices.IndexFunc(workers, reads); i >= 0 && workers[i].SeenAt.After(latest) {
			found = sub
			latest = workers[i].SeenAt
		}
	}
	return found
}

// waitingEvents reports the backlog of a destination.
func (j *subscriberJudge) waitingEvents() {
	if j.Paused() || j.Replicated {
		return
	}
	f := Finding{
		Code:       EventsWaiting,
		Subscriber: j.Name,
		Text:       j.items(j.backlog().Count, "waits", "wait") + " in the outbox",
		Advice:     "Check the broker or the receivers; `ackafter outbox` lists the topics.",
	}
	reader := j.Subscriber
	switch {
	case j.consumer != nil:
		reader = j.consumer
		f.Advice = j.status.consumerAdvice(reader)
	case j.Running == 0:
		f.Advice = "No dispatcher of this destination sends heartbeats. Start one."
	}
	if j.status.Recovery != nil && j.oldestInOutbox.IsZero() { // the recovery's own finding covers the scheduled events
		return
	}
	if j.timersWait && j.Running > 0 {
		f.Advice = timersAdvice
	}
	j.status.addTableBacklog(f, j.backlog(), reader)
}

// waitingWebhooks reports the backlog of a webhook source.
func (s *Status) waitingWebhooks(w Webhooks) {
	f := Finding{
		Code:    WebhooksWaiting,
		Subject: "webhooks/" + w.Source,
		Text:    counted(w.Count, "webhook waits", "webhooks wait") + " for a worker",
		Advice:  "Start or resume the worker of this source.",
	}
	reader := new(Subscriber)
	if consumer := s.webhookConsumer(w.Source); consumer != nil {
		reader = consumer
		f.Advice = s.consumerAdvice(reader)
	}
	s.addTableBacklog(f, w.Queue, reader)
}

func (s *Status) consumerAdvice(consumer *Subscriber) string {
	if consumer.Running == 0 {
		return fmt.Sprintf("Start the consumer %q.", consumer.Name)
	}
	return fmt.Sprintf("They wait for the consumer %q. %s", consumer.Name, s.speedAdvice(consumer))
}

// addTableBacklog completes f, which describes q, and records it if reader does not keep up with q.
func (s *Status) addTableBacklog(f Finding, q Queue, reader *Subscriber) {
	explainedByPause := len(reader.Pauses) > 0 && !reader.IsDestination()
	if q.N == 0 || explainedByPause {
		return
	}
	limits := maxWait[f.Code]
	switch {
	case reader.Idle():
		limits = idleLimits
	case slices.ContainsFunc(reader.alive(), func(w Worker) bool { return w.CallsReceivers }):
		limits.critical = 0 // each receiver sets its own pace, and one that is down makes its events fail
	case s.onlyStuck(reader, q.N):
		limits.critical = 0
	}
	b := reader.tableBacklog(s.At, q)
	f.Level = b.level(limits)
	f.Text += ", the oldest for " + s.Age(q.Oldest)
	if reader.Running > 0 {
		f.Text += ", and " + b.String()
	}
	if i := slices.IndexFunc(reader.alive(), func(w Worker) bool { return w.Reason != "" }); i >= 0 && reader.IsDestination() {
		f.Text += "; " + plaintext.Short(reader.Workers[i].Reason, 300) // it names a paused target
	}
	s.addSymptom(f, reader)
}

// tableBacklog describes q, which the workers of s read. A row stays in its table while it is in a handler.
func (s *Subscriber) tableBacklog(now time.Time, q Queue) backlog {
	waiting := max(q.N, q.estimate)
	var slowCall time.Duration // its message may be the oldest row
	for _, w := range s.alive() {
		waiting -= int64(w.Handling)
		if w.Longest != nil && seconds(w.Longest.Seconds) >= heartbeat.MinWait {
			slowCall = max(slowCall, seconds(w.Longest.Seconds)+now.Sub(w.SeenAt))
		}
	}
	outflow, known := s.outflow(now)
	inFirstSlowCall := outflow == 0 && slowCall > 0
	if waiting <= 0 || !known || inFirstSlowCall {
		return backlog{}
	}
	b := backlog{waited: now.Sub(q.Oldest) - slowCall, trend: heartbeat.Steady}
	switch change := q.arrivals - outflow; {
	case change < -heartbeat.TrendMargin*outflow:
		b.trend = heartbeat.Shrinking
		b.remaining = timeFor(float64(waiting), -change)
	case change > heartbeat.TrendMargin*outflow:
		b.trend = heartbeat.Growing
	}
	return b
}

// outflow returns how many late messages the workers remove per second. That is unknown until one of them
// has worked for a while.
func (s *Subscriber) outflow(now time.Time) (perSecond float64, known bool) {
	recent := filter(s.Workers, func(w Worker) bool { return w.isRecent(now) })
	known = len(recent) == 0
	var ofRunning, ofPredecessors float64
	for _, w := range recent {
		known = known || seconds(w.Outflow.Seconds) >= heartbeat.MinWait
		if w.Presence == Alive {
			ofRunning += w.Outflow.Rate
		} else {
			ofPredecessors += w.Outflow.Rate
		}
	}
	return max(ofRunning, ofPredecessors), known
}
