package rabbitmq

import (
	"sync"
	"time"
)

// A quorum queue's channel holds back acknowledgements and requeues while 32 of them await
// replication, and discards those when it closes. AMQP confirms neither, so after a burst the source
// leaves the channel open for a moment.
const (
	burstCommands = 16
	burstWindow   = 2 * time.Second
	lingerTime    = 300 * time.Millisecond
)

// commandLog records when the latest commands were written. It is safe for concurrent use.
type commandLog struct {
	mu    sync.Mutex
	times [burstCommands]time.Time
	next  int // the index of the oldest time
}

func (c *commandLog) add(n int) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for range min(n, burstCommands) {
		c.times[c.next] = now
		c.next = (c.next + 1) % burstCommands
	}
}

// burst reports whether the channel may be holding commands back.
func (c *commandLog) burst() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.times[c.next]) < burstWindow
}

// linger gives the broker time to apply the commands that were written.
func (l *connection) linger(c Config) {
	var err error
	l.withTimeout(c.CloseTimeout, func() {
		err = l.ch.Qos(c.Prefetch, 0, false) // the response shows that the channel has read all earlier commands
	})
	if err == nil {
		time.Sleep(min(lingerTime, c.CloseTimeout))
	}
}
