package dispatch

import (
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// This file combines the results of detached calls into few transactions. A detached call is a slow
// call of the publisher that has outlived the transaction of its batch, so its results need a
// transaction of their own. To "settle" is to store these results: a published event is deleted, and
// a failed one is written to failed_messages.
//
// Thousands of calls can end within a second. While one transaction runs, the results that arrive
// form a group, and the next transaction stores them all. While a local consumer has enough other
// work, a group also waits for further results, for at most laneWait.

// settlement holds the results of one detached call.
type settlement struct {
	queue   queue    // where the events were read, and where their results are stored
	callID  int64    // identifies the call's lease, which is deleted in the same transaction
	entries []*entry // the call's events, each with its result
	mayWait bool     // no worker is about to need the events that follow
}

func (s settlement) scope() lockScope { return s.queue.lockScope(s.entries) }

// publishedRows has the parameters of removePublishedSQL.
type publishedRows struct {
	entries []*entry // the confirmed ones

	shards      []int16 // of each entry, like seqs, ids and epochs
	seqs        []int64
	ids, epochs []string

	callShards []int16 // of each call
	callIDs    []int64
}

// add adds a settlement of the scope noLocks, which only a shard has.
func (p *publishedRows) add(s settlement) {
	from := s.queue.(*shardQueue).from
	p.callShards = append(p.callShards, int16(from.shard))
	p.callIDs = append(p.callIDs, s.callID)
	for _, e := range s.entries {
		if e.state != confirmed {
			continue
		}
		p.entries = append(p.entries, e)
		p.shards = append(p.shards, int16(from.shard))
		p.seqs = append(p.seqs, e.seq)
		p.ids = append(p.ids, e.ID)
		p.epochs = append(p.epochs, from.epoch)
	}
}

func (p *publishedRows) queueRemoval(b *pgx.Batch, s *store) *pgx.QueuedQuery {
	return b.Queue(s.sql.removePublished, s.destination, s.owner, p.callShards, p.callIDs, p.shards, p.seqs, p.ids, p.epochs)
}

// A lockScope names the lock for which storing a settlement may have to wait. It is the number of a
// shard, or one of the constants below. Only settlements with the same scope share a transaction.
type lockScope int

const (
	noLocks    lockScope = -1 // only deletes published events from the outbox
	retryLocks lockScope = -2 // locks rows of failed_messages
)

// settlementGroups runs at most two transactions at a time, which bounds the use of the pool: one
// that needs no lock, and one that does. A successful call therefore never waits for a lock that
// another dispatcher holds. The zero value is ready for concurrent use.
type settlementGroups struct {
	lockFreeTurn sync.Mutex // held during a transaction with the scope noLocks
	lockingTurn  sync.Mutex // held during a transaction with any other scope

	mu   sync.Mutex
	open map[lockScope]*settlementGroup // the groups whose transaction has not begun
}

type settlementGroup struct {
	members []settlement
	urgent  chan struct{} // receives a value when a member must not wait
	stored  chan struct{} // closed when the group's transaction has ended
}

// join adds s to the open group of its scope, and returns when that group has been stored. The
// goroutine that opens a group waits for its turn, and then calls store once for all members.
func (g *settlementGroups) join(s settlement, store func([]settlement)) {
	scope := s.scope()
	group, isFirst := g.add(scope, s)
	if !s.mayWait || scope != noLocks {
		syncutil.Signal(group.urgent)
	}
	if !isFirst {
		<-group.stored
		return
	}
	defer close(group.stored)

	select {
	case <-group.urgent:
	case <-time.After(laneWait):
	}
	turn := &g.lockingTurn
	if scope == noLocks {
		turn = &g.lockFreeTurn
	}
	turn.Lock()
	defer turn.Unlock()
	g.seal(scope)
	store(group.members)
}

// add appends s to the open group of scope. isFirst reports that it had to open one.
func (g *settlementGroups) add(scope lockScope, s settlement) (group *settlementGroup, isFirst bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil {
		g.open = map[lockScope]*settlementGroup{}
	}
	group = g.open[scope]
	isFirst = group == nil
	if isFirst {
		group = &settlementGroup{urgent: make(chan struct{}, 1), stored: make(chan struct{})}
		g.open[scope] = group
	}
	group.members = append(group.members, s)
	return group, isFirst
}

// seal makes later settlements of scope open a new group.
func (g *settlementGroups) seal(scope lockScope) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.open, scope)
}
