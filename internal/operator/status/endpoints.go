package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/brokerlink"
)

// This file describes the requests of webhook endpoints, which their processes count in memory.

// Endpoint adds up the requests that the running processes of a webhook endpoint have received since they started.
type Endpoint struct {
	Source string `json:"source"`
	// Accepted counts the deliveries that got 200, including the Duplicates, which were not stored again.
	Accepted   int64 `json:"accepted"`
	Duplicates int64 `json:"duplicates"`
	Refused    int64 `json:"refused"`

	processes []endpointProcess
}

// String describes the counts.
func (e Endpoint) String() string {
	return fmt.Sprintf("%s accepted, of which %s dropped as duplicates; %s refused", Number(e.Accepted), Number(e.Duplicates), Number(e.Refused))
}

// endpointProcess is the report of one process.
type endpointProcess struct {
	brokerlink.Requests
	seenAt time.Time
}

// addRequests adds the requests that w reports, if it is running.
func (s *Status) addRequests(w Worker) {
	if w.Requests == nil || w.Presence != Alive {
		return
	}
	i, found := slices.BinarySearchFunc(s.Endpoints, w.Requests.Endpoint, func(e Endpoint, name string) int { return cmp.Compare(e.Source, name) })
	if !found {
		s.Endpoints = slices.Insert(s.Endpoints, i, Endpoint{Source: w.Requests.Endpoint})
	}
	e := &s.Endpoints[i]
	e.Accepted += w.Requests.Accepted
	e.Duplicates += w.Requests.Duplicates
	e.Refused += w.Requests.Refused
	e.processes = append(e.processes, endpointProcess{*w.Requests, w.SeenAt})
}

// An endpoint only refuses if it has rejected minRejections requests since any of its processes accepted one. That needs
// attention until rejectionPeriod has passed without another. Any sender can cause it, so it is never critical.
const (
	minRejections   = 3
	rejectionPeriod = time.Hour
)

// refusedWebhooks reports an endpoint that only refuses.
func (s *Status) refusedWebhooks(e Endpoint) {
	var acceptedAt time.Time
	for _, p := range e.processes {
		if p.Accepted > 0 {
			acceptedAt = latest(acceptedAt, p.seenAt.Add(-seconds(p.AcceptedSeconds)))
		}
	}
	var rejections int64
	var rejectedAt time.Time
	for _, p := range e.processes {
		if at := p.seenAt.Add(-seconds(p.RejectedSeconds)); p.Rejections > 0 && at.After(acceptedAt) {
			rejections += p.Rejections
			rejectedAt = latest(rejectedAt, at)
		}
	}
	if rejections < minRejections {
		return
	}
	level := Warning
	if s.At.Sub(rejectedAt) >= rejectionPeriod {
		level = Note
	}
	s.add(Finding{
		Level:   level,
		Code:    WebhooksRefused,
		Subject: "webhooks/" + e.Source,
		Text:    fmt.Sprintf("the last %s requests were refused, the latest %s ago", Number(rejections), s.Age(rejectedAt)),
		Advice: `The log has the cause, as "webhook refused". If the provider lists failed deliveries, correct the secret or the verifier, ` +
			"and have them sent again. Otherwise another sender has caused this, and nothing is lost.",
	})
}

// readsWebhooks reports whether a worker of s, running or not, has had a webhook source.
func (s *Subscriber) readsWebhooks() bool {
	return slices.ContainsFunc(s.Workers, func(w Worker) bool { return slices.ContainsFunc(w.Subscriptions, isWebhook) })
}

const webhookIDAdvice = "Let the verifier set Delivery.ID to the event's ID, or to rand.Text() for a notice or a batch, or set Delivery.Content " +
	"to the body if no two events have equal bodies. Before you retry the stored ones, see docs/webhooks.md#requests-without-an-event-id."

// unidentifiedWebhooks is critical, because the provider got 200, and so reports nothing itself.
func (j *subscriberJudge) unidentifiedWebhooks() {
	if n := j.SetAside.unidentified; n > 0 && j.readsWebhooks() {
		j.add(Critical, WebhooksUnidentified, counted(Count{N: n}, "webhook has no ID, and was", "webhooks have no ID, and were")+" not handled", webhookIDAdvice)
	}
}
