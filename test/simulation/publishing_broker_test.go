package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/amqpmock"
	"github.com/ackafter/ackafter/outbox"
)

const healthyTopic, affectedTopic = "healthy", "affected"

// A destination creates the events of an incident, decides when each is confirmed, and records what arrives.
// The body of an event is its index in events. It is safe for concurrent use.
type destination struct {
	publishingIncident
	began   time.Time
	serving sync.WaitGroup // the connections of the mock broker

	mu        sync.Mutex
	events    []publishedEvent
	written   map[string]int // by topic
	latest    map[string]int // by topic and key: the last event that has arrived for the first time
	busyUntil time.Time      // when the affected queue will have confirmed all that it has received
	copies    int
	overtaken int
	open      int // connections or calls
	mostOpen  int
}

type publishedEvent struct {
	topic, key string
	written    time.Time
	arrived    bool
	delay      time.Duration // until the first arrival
}

func newDestination(i publishingIncident) *destination {
	return &destination{publishingIncident: i, began: time.Now(), written: map[string]int{}, latest: map[string]int{}}
}

// newEvents returns the next n events of a topic. Their Type is their route.
func (d *destination) newEvents(topic string, n, routes int) (events []outbox.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for range n {
		key := d.written[topic] % cmp.Or(d.keys, defaultKeys)
		route := key % routes
		if d.alternates {
			route = d.written[topic] % routes
		}
		e := outbox.Event{Topic: topic, Key: strconv.Itoa(key), Type: fmt.Sprint(topic, ".", route), Body: fmt.Append(nil, len(d.events))}
		if d.via == viaLocal {
			e.Destination = localDestination
		}
		events = append(events, e)
		d.written[topic]++
		d.events = append(d.events, publishedEvent{topic: topic, key: e.Key, written: time.Now()})
	}
	return events
}

// receive records the arrival of an event, and returns the time until its confirmation.
func (d *destination) receive(body []byte) time.Duration {
	n, err := strconv.Atoi(string(body))
	if err != nil {
		panic(fmt.Sprintf("no event has the body %q", body))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	e := &d.events[n]
	if e.arrived {
		d.copies++
	} else {
		e.arrived = true
		e.delay = time.Since(e.written)
		if n < d.latest[e.topic+e.key] {
			d.overtaken++
		}
		d.latest[e.topic+e.key] = n
	}
	if e.topic == healthyTopic {
		return healthyDelay
	}
	return d.affectedDelay()
}

// affectedDelay returns how long the affected queue takes to confirm a further event. The caller holds d.mu.
func (d *destination) affectedDelay() time.Duration {
	elapsed := time.Since(d.began)
	stuckFor := max(d.stuck-elapsed, 0)
	switch {
	case d.recovers > 0 && elapsed > d.recovers:
		return healthyDelay
	case d.delay > 0:
		return d.delay*9/10 + rand.N(d.delay/5)
	case d.capacity > 0:
		wait := max(time.Until(d.busyUntil), stuckFor) + time.Second/time.Duration(d.capacity)
		d.busyUntil = time.Now().Add(wait)
		return wait + healthyDelay
	case d.stalls > 0:
		return max(d.stalls-(elapsed+d.shortens)%(d.stalls+betweenStalls), 0) + healthyDelay
	}
	return stuckFor + healthyDelay
}

// flooded reports whether a backlog has caused more copies than it has events. The rest would take long to simulate.
func (d *destination) flooded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.backlog > 0 && d.copies > d.backlog
}

func (d *destination) countOpen(change int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open += change
	d.mostOpen = max(d.mostOpen, d.open)
}

// admit counts a new connection, unless the broker refuses it.
func (d *destination) admit() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	full := d.maxConnections > 0 && d.open >= d.maxConnections
	rotated := d.rotates > 0 && time.Since(d.began) > d.rotates
	if full || rotated {
		return false
	}
	d.open++
	d.mostOpen = max(d.mostOpen, d.open)
	return true
}

// dialAMQP connects to the mock of RabbitMQ.
func (d *destination) dialAMQP(_, _ string) (net.Conn, error) {
	if !d.admit() {
		time.Sleep(refusalDelay)
		return nil, errors.New("the broker has refused the connection")
	}
	client, server := net.Pipe()
	d.serving.Go(func() {
		defer d.countOpen(-1)
		amqpmock.Serve(server, func(body []byte) amqpmock.Response {
			delay := d.receive(body)
			return amqpmock.Response{Delay: delay, Blocks: d.blocks && delay > healthyDelay}
		})
	})
	return client, nil
}

// process is the work of a webhook receiver or a handler.
func (d *destination) process(body []byte) {
	d.countOpen(1)
	defer d.countOpen(-1)
	time.Sleep(d.receive(body))
}

// RoundTrip makes d the transport of a webhook publisher.
func (d *destination) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	d.process(body)
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

// modelPublisher stands in for the publishers that have no mock, or are in other modules. It has their targets,
// so it measures the dispatcher's share of an incident, and not theirs.
type modelPublisher struct{ *destination }

const (
	modelPartitions = 200
	modelRequest    = 100 // events per round trip
	modelTimeout    = 10 * time.Second
)

func (p modelPublisher) Target(m *consumer.Message) brokers.Target {
	switch {
	case p.via == viaSubjects:
		return brokers.Target{Name: m.Type, Shared: true}
	case p.via == viaPartitions && m.Topic == healthyTopic: // the remaining partition is the affected one
		return brokers.Target{Name: fmt.Sprint("partition ", crc32.ChecksumIEEE(m.Key)%(modelPartitions-1))}
	}
	return brokers.Target{Name: m.Topic}
}

func (p modelPublisher) Publish(_ context.Context, ms []*consumer.Message) []error {
	p.countOpen(1)
	defer p.countOpen(-1)
	var results []error
	for request := range slices.Chunk(ms, modelRequest) {
		var longest time.Duration
		for _, m := range request {
			delay := p.receive(m.Body)
			longest = max(longest, delay)
			if delay > modelTimeout {
				results = append(results, brokers.ErrBackPressure)
			} else {
				results = append(results, nil)
			}
		}
		time.Sleep(min(longest, modelTimeout))
		if longest > modelTimeout {
			break
		}
	}
	return append(results, slices.Repeat([]error{brokers.ErrNotSent}, len(ms)-len(results))...)
}
