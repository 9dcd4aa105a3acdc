package drill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
	"github.com/ackafter/ackafter/outbox"
)

// writeEvents wraps book to also write each order to the outbox.
func writeEvents(topic string, book func(context.Context, pgx.Tx, Order) error) func(context.Context, pgx.Tx, Order) error {
	return func(ctx context.Context, tx pgx.Tx, o Order) error {
		if err := book(ctx, tx, o); err != nil {
			return err
		}
		return outbox.Write(ctx, tx, outbox.Event{
			Topic: topic, Key: strconv.Itoa(o.From), Type: "order.booked", Body: consumer.MessageFrom(ctx).Body,
		})
	}
}

// trap blocks a process at a crash point once the parent has armed it.
type trap struct {
	parent *parentPipe
	armed  atomic.Bool
}

func (t *trap) arm() { t.armed.Store(true) }

func (t *trap) pass() {
	if t.armed.Load() {
		t.parent.report(lineHeld)
		select {} // until SIGKILL, or the end of the parent
	}
}

// trappedPublisher stops between the broker's confirmation and the deletion of the events.
type trappedPublisher struct {
	brokers.Publisher
	trap
}

// Publish implements brokers.Publisher.
func (p *trappedPublisher) Publish(ctx context.Context, ms []*consumer.Message) []error {
	defer p.pass()
	return p.Publisher.Publish(ctx, ms)
}

// dispatcherPoll is short, because a busy dispatcher could otherwise starve an armed one.
const dispatcherPoll = 20 * time.Millisecond

// dispatch is the main function of a dispatcher process.
func dispatch(ctx context.Context, c workerConfig, publisher brokers.Publisher) error {
	trapped := &trappedPublisher{publisher, trap{parent: &parentPipe{out: os.Stdout}}}
	go readCommands(os.Stdin, trapped.arm)
	if c.Embed == EmbedApp {
		trapped.parent.report(lineServing)
		return dispatchInApp(ctx, c, trapped)
	}
	pool, err := openPool(ctx, c.DatabaseURL, 2)
	if err != nil {
		return err
	}
	defer pool.Close()
	d, err := outbox.New(outbox.Config{Pool: pool, Schema: c.Name, Publisher: trapped, Poll: dispatcherPoll})
	if err != nil {
		return err
	}
	trapped.parent.report(lineServing)
	return d.Run(ctx)
}

// noOutbox is the control: commit, publish, acknowledge. After a crash between the first two the
// message is a duplicate, and its event is never sent.
type noOutbox struct {
	consumer.Inbox[pgx.Tx]
	trap
	publisher brokers.Publisher
	topic     string
}

// Session implements consumer.Inbox.
func (n *noOutbox) Session(subscriber string) stubinbox.Session[pgx.Tx] {
	return stubinbox.PerCall(subscriber, n.Process)
}

// Process runs one transaction.
func (n *noOutbox) Process(ctx context.Context, subscriber string, ms []*consumer.Message,
	apply func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error) ([]consumer.Verdict, error) {
	s := n.Inbox.Session(subscriber)
	verdicts, err := s.Process(ctx, ms, apply, nil, inboxlink.ClaimOptions{})
	s.Close(ctx)
	var events []*consumer.Message
	for i, v := range verdicts {
		if v == consumer.Processed {
			events = append(events, &consumer.Message{ID: ms[i].ID, Topic: n.topic, Body: ms[i].Body})
		}
	}
	if err != nil || len(events) == 0 {
		return verdicts, err
	}
	n.pass()
	return verdicts, errors.Join(n.publisher.Publish(ctx, events)...)
}

// AwaitPublished waits until the outbox has nothing left.
func (d *Drill) AwaitPublished(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		backlog, err := outbox.Status(ctx, d.pool, d.Name)
		if err != nil || len(backlog) == 0 {
			return err
		}
		if err := Pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("gave up waiting for the dispatchers, with %+v: %w", backlog, err)
		}
	}
}
