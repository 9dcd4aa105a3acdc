package inbox

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// plannedRow is a message of a drainPlan.
type plannedRow struct {
	id, topic string
	size      int
	single    bool // it may well fail, so it shares no transaction
}

// chain is a run of messages with one key that can be retried in this order, or one message without a key.
type chain struct {
	key   string // a hash; empty without a key
	rows  []plannedRow
	taken int // how many of rows are in the open transaction
}

// searchResult builds chains from the rows of a search for a backlog, which is ordered by key and sequence.
type searchResult struct {
	chains []*chain
	leases int64 // chains whose first message needs a retry under a lease
	ended  bool  // the last chain has met a row that is not ready, which its later rows must not overtake
}

func (r *searchResult) addRow(values [][]byte) {
	key := string(values[0])
	row := plannedRow{
		id:     string(values[1]),
		topic:  string(values[2]),
		size:   int(binary.BigEndian.Uint32(values[3])),
		single: isTrue(values[4]),
	}
	state := string(values[5])

	if key == "" || len(r.chains) == 0 || r.chains[len(r.chains)-1].key != key {
		r.chains = append(r.chains, &chain{key: key})
		r.ended = false
		if state == rowLeased {
			r.leases++
		}
	}
	if state != rowReady {
		r.ended = true
	}
	if !r.ended {
		last := r.chains[len(r.chains)-1]
		last.rows = append(last.rows, row)
	}
}

// drainPlan lists a part of a subscriber's backlog, so that one search serves many transactions. Other
// processes may have listed the same messages. It is safe for concurrent use.
type drainPlan struct {
	listing   sync.Mutex   // held during a search
	successes atomic.Int64 // retries since a search last found nothing
	leases    atomic.Int64 // messages that the last search left to retries under a lease

	mu         sync.Mutex
	chains     []*chain
	rows       int
	rolledBack []string // see trust
}

const (
	drainThreshold = 4       // successful retries that indicate a backlog
	maxDrainBytes  = 4 << 20 // of bodies per transaction
	maxRolledBack  = 64
)

// expectBacklog makes the next retry search for a backlog. An idle poller resets the count of successes,
// and each lease until the threshold would cost as much as five messages of a drain.
func (p *drainPlan) expectBacklog() { p.successes.Store(drainThreshold) }

// backlogLikely reports whether the plan has messages, or enough retries have succeeded to justify a search.
func (p *drainPlan) backlogLikely() bool {
	return p.size() > 0 || p.successes.Load() >= drainThreshold
}

func (p *drainPlan) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rows
}

// add appends the chains that have rows, or puts them first.
func (p *drainPlan) add(chains []*chain, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	chains = slices.DeleteFunc(slices.Clone(chains), func(c *chain) bool { return len(c.rows) == 0 })
	for _, c := range chains {
		c.taken = 0
		p.rows += len(c.rows)
	}
	if first {
		p.chains = append(chains, p.chains...)
	} else {
		p.chains = append(p.chains, chains...)
	}
}

// pop removes the first chain and reserves its key in keys. It returns nil if there is none.
func (p *drainPlan) pop(keys *dueList) *chain {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.chains) > 0 {
		c := p.chains[0]
		p.chains = p.chains[1:]
		p.rows -= len(c.rows)
		if keys.reserve(c.key) {
			return c
		}
	}
	return nil
}

// skipAhead continues at a random chain, because another process is working on the first ones.
func (p *drainPlan) skipAhead() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.chains) > 1 {
		i := rand.IntN(len(p.chains))
		p.chains = slices.Concat(p.chains[i:], p.chains[:i])
	}
}

// trust records a transaction that this process has rolled back, so that its ID in the xmax of a row
// is not taken for a crash.
func (p *drainPlan) trust(xid string) {
	full, err := strconv.ParseUint(xid, 10, 64)
	if err != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rolledBack = append(p.rolledBack, strconv.FormatUint(full%(1<<32), 10))
	p.rolledBack = p.rolledBack[max(0, len(p.rolledBack)-maxRolledBack):]
}

func (p *drainPlan) trusted() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.rolledBack)
}
