package consumer

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackafter/ackafter/internal/util/logsample"
)

// shardRouter finds the shards of one stream's messages, and holds those that have none.
type shardRouter struct {
	shardOf func(*Message) (string, error)
	deliver func(shard string, m splitMessage)
	warn    func(problem string)
	warning logsample.Throttle
	listed  atomic.Pointer[[]Unstored] // Health must not wait for the user's function

	mu          sync.Mutex
	delivered   int
	held        []unroutedMessage
	blockedKeys map[string]bool // the keys in held
}

type unroutedMessage struct {
	m     *Message
	since time.Time
	err   error
}

var errKeyUnrouted = errors.New("an earlier message with its key has no shard")

func (r *shardRouter) add(ms []*Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for _, m := range ms {
		r.route(m, now)
	}
	r.report()
}

// retry routes the held messages again, because the user's shard map may have changed.
func (r *shardRouter) retry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.held
	r.held = nil
	clear(r.blockedKeys)
	for _, u := range held {
		r.route(u.m, u.since)
	}
	r.report()
}

func (r *shardRouter) route(m *Message, since time.Time) {
	shard := ""
	err := errKeyUnrouted
	if !r.blockedKeys[string(m.Key)] {
		shard, err = r.shardOf(m)
	}
	if err == nil {
		r.delivered++
		r.deliver(shard, splitMessage{Message: m, seq: r.delivered})
		return
	}
	r.held = append(r.held, unroutedMessage{m, since, err})
	if len(m.Key) > 0 {
		r.blockedKeys[string(m.Key)] = true
	}
}

func (r *shardRouter) report() {
	var list []Unstored
	for _, u := range r.held[:min(maxListed, len(r.held))] {
		list = append(list, Unstored{ID: u.m.ID, Position: u.m.Position, Since: u.since, Error: "no shard: " + errorText(u.err)})
	}
	r.listed.Store(&list)
	if len(list) > 0 && r.warning.Allow(time.Minute) {
		r.warn(fmt.Sprintf("messages stay unacknowledged until Split's route finds their shard; the first of %d is at %s: %q",
			len(r.held), list[0].Position, list[0].Error))
	}
}

func (r *shardRouter) oldest() []Unstored {
	if list := r.listed.Load(); list != nil {
		return *list
	}
	return nil
}
