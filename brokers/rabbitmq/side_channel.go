package rabbitmq

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// channelLimitPause is how long a source opens no side channel after the broker has rejected one. That
// closes the whole connection, which uses a delivery of every prefetched message.
const channelLimitPause = time.Hour

var errNoSideChannel = errors.New("rabbitmq: the broker allows no second channel")

// sideChannel carries the requests of a subscribed connection. They cannot use the consumer's channel, because the
// broker closes the channel of a request that it rejects. It is safe for concurrent use.
type sideChannel struct {
	log *slog.Logger

	mu      sync.Mutex
	conn    *amqp.Connection // of ch
	ch      *amqp.Channel
	refused time.Time // see channelLimitPause
}

// use calls request with an open channel of l. Closing l interrupts it.
func (c *sideChannel) use(l *connection, request func(*amqp.Channel) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != l.conn || c.ch.IsClosed() {
		if err := c.open(l.conn); err != nil {
			return err
		}
	}
	return request(c.ch)
}

func (c *sideChannel) open(conn *amqp.Connection) error {
	if time.Since(c.refused) < channelLimitPause {
		return errNoSideChannel
	}
	ch, err := conn.Channel()
	if hasReplyCode(err, amqp.NotAllowed) {
		c.refused = time.Now()
		c.log.Warn("the lag is unknown for now, because the broker has rejected the channel that counts it; "+
			"a source needs two channels", "next_attempt_in", channelLimitPause, "error", err)
	}
	if err == nil {
		c.conn, c.ch = conn, ch
	}
	return err
}
