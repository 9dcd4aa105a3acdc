package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitConn is a connection with one channel in confirm mode.
type rabbitConn struct {
	socket   net.Conn
	conn     *amqp.Connection
	ch       *amqp.Channel
	returned atomic.Int64 // messages that the broker could not route
}

func dialRabbit(ctx context.Context, url string) (*rabbitConn, error) {
	l := &rabbitConn{}
	release := func() bool { return true }
	defer func() { release() }()
	dial := amqp.DefaultDial(10 * time.Second)
	var err error
	l.conn, err = amqp.DialConfig(url, amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		socket, err := dial(network, addr)
		if err == nil {
			l.socket = socket
			release = l.closeOnCancel(ctx)
		}
		return socket, err
	}})
	if err != nil {
		return nil, fmt.Errorf("connect to RabbitMQ: %w", err)
	}
	l.ch, err = l.conn.Channel()
	if err == nil {
		err = l.ch.Confirm(false)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a channel: %w", err), l.conn.Close())
	}
	returns := l.ch.NotifyReturn(make(chan amqp.Return, 1))
	go func() { // until the channel closes
		for range returns {
			l.returned.Add(1)
		}
	}()
	return l, nil
}

// closeOnCancel closes the connection if ctx is done before release is called. The AMQP client has no
// timeouts of its own once it is connected.
func (l *rabbitConn) closeOnCancel(ctx context.Context) (release func() bool) {
	return context.AfterFunc(ctx, func() { _ = l.socket.Close() })
}

// confirmLimit is the timeout for all confirmations of one publish.
const confirmLimit = 20 * time.Second

func (l *rabbitConn) publish(ctx context.Context, queue string, orders []Order) error {
	confirmations := make([]*amqp.DeferredConfirmation, len(orders))
	for i, o := range orders {
		body, err := json.Marshal(o)
		if err != nil {
			return err
		}
		confirmations[i], err = l.ch.PublishWithDeferredConfirmWithContext(ctx, "", queue, true, false, amqp.Publishing{
			MessageId: o.ID, ContentType: "application/json", DeliveryMode: amqp.Persistent, Timestamp: time.Now(), Body: body,
			Headers: amqp.Table{keyHeader: strconv.Itoa(o.From)},
		})
		if err != nil {
			return fmt.Errorf("publish %s: %w", o.ID, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmLimit)
	defer cancel()
	for i, c := range confirmations {
		if acked, err := c.WaitContext(ctx); err != nil || !acked {
			return errors.Join(fmt.Errorf("the broker did not confirm %s", orders[i].ID), err)
		}
	}
	if n := l.returned.Load(); n > 0 { // a return comes before its confirmation
		return fmt.Errorf("the broker returned %d messages", n)
	}
	return nil
}
