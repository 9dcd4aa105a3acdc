package e2e

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// cell is one test of the crash matrix: a worker with its own fixture and a proxy for each server.
type cell struct {
	*fixture
	row       crashRow
	database  *faultproxy.Proxy
	broker    *faultproxy.Proxy
	stalled   *faultproxy.Proxy // the proxy that the row stalls
	config    workerConfig      // of the worker
	worker    *worker
	child     *child // replaces the in-process worker if it is to be killed
	events    chan string
	seen      map[string]bool
	release   chan struct{}
	abandoned <-chan struct{} // closed when the column ends, even after a failure
	runs      atomic.Int32    // handler calls for "m"
	before    int32           // calls before the fault
}

// on hands the cell over to a subtest.
func (c *cell) on(t *testing.T) { c.fixture.t, c.q.t = t, t }

// at is the in-process worker's callback for each point.
func (c *cell) at(p point, m *consumer.Message) {
	event := fmt.Sprint(p, " ", m.ID)
	if event == "handling m" {
		c.runs.Add(1)
	}
	select {
	case c.events <- event:
	default: // no receiver is left
	}
	if event == c.row.holdAt {
		select {
		case <-c.release:
		case <-c.abandoned:
		}
	}
}

// advance runs the worker to the row's point and holds it there.
func (c *cell) advance() {
	c.t.Helper()
	if c.child == nil {
		c.worker = c.start(c.config)
	}
	c.q.send(c.row.sends...)
	c.await("received m")
	c.await(c.row.holdAt)
	if c.row.stalls != nil {
		trap := c.row.stalls(c)
		c.resume()
		await(c.t, "the proxy has it", trap.Sprung())
	}
	c.before = c.runs.Load()
}

// await waits for an event.
func (c *cell) await(event string) {
	c.t.Helper()
	var ended <-chan struct{}
	if c.worker != nil {
		ended = c.worker.done
	}
	for !c.seen[event] {
		select {
		case <-ended:
			require.FailNow(c.t, "the worker has ended before: "+event, "%v", c.worker.err)
		case e := <-c.events:
			c.seen[e] = true
		case <-time.After(limit):
			require.FailNow(c.t, "never: "+event)
		}
	}
}

// resume unblocks the worker.
func (c *cell) resume() {
	if c.child != nil {
		c.child.Send("release")
	} else {
		close(c.release)
	}
}

func (c *cell) stallCommit() *faultproxy.Trap {
	c.stalled = c.database
	return c.database.StallBefore(faultproxy.Request, "commit\x00")
}

func (c *cell) stallResponse() *faultproxy.Trap {
	c.stalled = c.database
	return c.database.StallBefore(faultproxy.Reply, "COMMIT\x00")
}

// stallAck looks for class and method of basic.ack.
func (c *cell) stallAck() *faultproxy.Trap {
	c.stalled = c.broker
	return c.broker.StallBefore(faultproxy.Request, "\x00\x3c\x00\x50")
}

// resumeAfterFault unblocks the worker. Stalled data is lost if the row says so or the fault severed
// the connection.
func (c *cell) resumeAfterFault(severed bool) {
	if c.stalled != nil {
		if severed || c.row.loses {
			c.stalled.Cut()
		}
		c.stalled.Resume()
	} else if c.child == nil {
		c.resume()
	}
}

// outcome drains the queue and returns the result for "m".
func (c *cell) outcome() string {
	c.t.Helper()
	c.q.send("end")
	for left := true; left; left = c.q.ready() > 0 { // in-flight deliveries are requeued for the next worker
		if c.worker == nil {
			c.worker = c.start(c.config)
		}
		poll.Until(c.t, "nothing is left", func() bool {
			return c.effectsOf("end") == 1 && c.worker.held() == 0 && c.q.ready() == 0
		})
		c.worker.stop()
		c.worker = nil
	}
	effects := c.effectsOf("m")
	require.LessOrEqual(c.t, effects, 1, "doubled")
	switch {
	case c.wasDuplicate("m"):
		require.Equal(c.t, 1, effects)
		return becomesDuplicate
	case effects == 0:
		return isLost
	case c.runs.Load() > c.before:
		return becomesNew
	}
	return isDone
}

func (c *cell) effectsOf(id string) int {
	return c.db.Int(c.t, "select count(*) from %s.effects where message_id = $1", id)
}

func (c *cell) wasDuplicate(id string) bool {
	for line := range strings.Lines(c.log.String()) {
		if strings.Contains(line, lineDuplicate) && strings.Contains(line, "messaging.message.id="+id+" ") {
			return true
		}
	}
	return false
}
