package webhook

import "github.com/ackafter/ackafter/consumer"

// fairQueue hands out messages round-robin across keys, and in order within a key. Messages without
// a key share one turn. It is not safe for concurrent use.
type fairQueue struct {
	// perKey limits the unacknowledged messages of a key, so that it cannot fill the runner's buffer.
	// Zero means no limit.
	perKey int
	keys   map[string]*keyQueue
	turns  []*keyQueue // the keys that can hand out a message
}

type keyQueue struct {
	key         string
	ready       []*consumer.Message
	outstanding int
	hasTurn     bool
}

// push adds m, and returns the value to pass to ack for it.
func (q *fairQueue) push(m *consumer.Message) *keyQueue {
	k := q.keys[string(m.Key)]
	if k == nil {
		k = &keyQueue{key: string(m.Key)}
		q.keys[k.key] = k
	}
	k.ready = append(k.ready, m)
	q.schedule(k)
	return k
}

func (q *fairQueue) pop(limit int) (ms []*consumer.Message) {
	for len(ms) < limit && len(q.turns) > 0 {
		k := q.turns[0]
		ms, k.ready[0] = append(ms, k.ready[0]), nil // lets the body be garbage collected
		q.turns = q.turns[1:]
		k.ready = k.ready[1:]
		k.hasTurn = false
		k.outstanding++
		q.schedule(k)
	}
	return ms
}

func (q *fairQueue) ack(k *keyQueue) {
	k.outstanding--
	if k.outstanding == 0 && len(k.ready) == 0 {
		delete(q.keys, k.key)
	}
	q.schedule(k)
}

func (q *fairQueue) schedule(k *keyQueue) {
	needsTurn := !k.hasTurn && len(k.ready) > 0
	limited := k.key != "" && q.perKey != 0
	atLimit := limited && k.outstanding >= q.perKey
	if needsTurn && !atLimit {
		q.turns = append(q.turns, k)
		k.hasTurn = true
	}
}
