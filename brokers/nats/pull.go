package nats

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/ackafter/ackafter/brokers"
)

// pullRequest is the body of a request for messages.
type pullRequest struct {
	Batch    int           `json:"batch"`
	MaxBytes int           `json:"max_bytes,omitempty"`
	Expires  time.Duration `json:"expires"`
	Group    string        `json:"group,omitempty"`
	Pin      string        `json:"id,omitempty"`
}

// puller sends one pull request at a time. It replaces Fetch of package jetstream, which cannot
// limit both messages and bytes, and discards the deliveries that are under way when it is canceled.
type puller struct {
	conn     *connection
	subject  string
	inbox    string // each request adds its number, so that a late status is not taken for that of the next
	requests int
	sub      *natsgo.Subscription
	arrivals chan *natsgo.Msg
	deliver  func(*natsgo.Msg) error
}

func newPuller(conn *connection, cfg Config, deliver func(*natsgo.Msg) error) (*puller, error) {
	p := &puller{
		conn:     conn,
		subject:  conn.apiSubject("CONSUMER.MSG.NEXT." + cfg.Stream + "." + cfg.Consumer),
		inbox:    conn.nc.NewInbox() + ".",
		arrivals: make(chan *natsgo.Msg, 4*readAhead),
		deliver:  deliver,
	}
	var err error
	p.sub, err = conn.nc.ChanSubscribe(p.inbox+"*", p.arrivals)
	if err != nil {
		return nil, brokers.Outage(err, "nats: cannot subscribe to an inbox: %v", err)
	}
	return p, nil
}

// pull passes messages to deliver until the request is complete or has expired.
func (p *puller) pull(ctx context.Context, r pullRequest) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	p.requests++
	reply := p.inbox + strconv.Itoa(p.requests)
	w := p.conn.watch(p.subject, p.inbox)
	if err := p.conn.nc.PublishRequest(p.subject, reply, body); err != nil {
		return cmp.Or(w.err(), brokers.Outage(err, "nats: cannot request messages: %v", err))
	}
	deadline := time.Now().Add(r.Expires + requestTimeout)
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for received, expected := 0, r.Batch; received < expected; {
		select {
		case m := <-p.arrivals:
			switch {
			case m.Reply != "": // only a delivery can be acknowledged
				received++
				deadline = time.Now().Add(r.Expires + requestTimeout)
				err = p.deliver(m)
			case m.Subject == reply:
				expected, err = readStatus(m.Header, r)
			}
		case <-ticker.C:
			err = w.err()
			if err == nil && time.Now().After(deadline) && len(p.arrivals) == 0 {
				err = brokers.Outage(nil, "nats: the server does not respond to a request for messages")
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readStatus interprets the status that ends r, and returns how many messages the server has sent for
// it. In a cluster, the status can overtake them.
func readStatus(h natsgo.Header, r pullRequest) (sent int, err error) {
	code := h.Get("Status")
	description := h.Get("Description")
	if unsent, err := strconv.Atoi(h.Get("Nats-Pending-Messages")); err == nil {
		sent = r.Batch - unsent
	}
	isTooLarge := strings.Contains(description, "Exceeds MaxBytes")
	switch {
	case code == "423":
		return 0, fmt.Errorf("nats: %w: the server has unpinned this worker", errLost)
	case code == "503":
		return 0, brokers.Outage(nil, "nats: the consumer is unavailable or was deleted")
	case isTooLarge && sent == 0 && r.MaxBytes != noMessageFits:
		return 0, fmt.Errorf("nats: a message has more than %d bytes: raise the consumer's MaxRequestMaxBytes", r.MaxBytes)
	case isTooLarge, code == "408", description == "Batch Completed":
		return sent, nil
	}
	return 0, brokers.Outage(nil, "nats: the server has ended a request for messages: %s %s", code, description)
}

// stop cancels the current request, and passes on the messages that were under way.
func (p *puller) stop(ctx context.Context) {
	if p.sub.Drain() == nil && p.conn.nc.IsConnected() {
		_ = p.conn.nc.FlushWithContext(ctx) // after a failure, the leases of those messages expire
	}
	_ = p.sub.Unsubscribe() // fails if Drain has finished
	_ = p.collect()         // the subscription is ending anyway
}

// collect passes on the messages that have arrived for a request that was given up.
func (p *puller) collect() (err error) {
	for len(p.arrivals) > 0 {
		if m := <-p.arrivals; m.Reply != "" {
			err = cmp.Or(err, p.deliver(m))
		}
	}
	return err
}
