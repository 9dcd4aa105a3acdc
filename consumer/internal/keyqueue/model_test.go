package keyqueue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// state is where the model has an item. A queued item is ready or blocked.
type state int

const (
	queued state = iota
	taken
	delayed
	suspended
)

// entry is what the model knows about a held item.
type entry struct {
	*item
	state                                state
	rank                                 int // lowest first
	hasLent, isExempt, retries, wasMoved bool
}

// model is a slow queue that derives everything from a list, beside the real one.
type model struct {
	t      *testing.T
	random *rand.Rand
	queue  *Queue[*item]
	all    *[]*model // the open queues of the memory limit

	entries      []*entry
	lentKeys     map[string]bool
	suspendedKey string
	lastRank     int
	itemSize     int
	asleep       bool // the producer waits for a signal
}

const (
	modelCapacity = 8
	modelBytes    = 1200
	modelMinItems = 4
)

func TestQueuesBehaveLikeTheirModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			limit := &MemoryLimit{Bytes: modelBytes, MinItems: modelMinItems}
			var all []*model
			for range 3 {
				all = append(all, &model{t: t, random: random, queue: New[*item](modelCapacity, limit), all: &all, lentKeys: map[string]bool{}})
			}
			for len(all) > 0 {
				for range 150 {
					all[random.IntN(len(all))].step()
					for _, m := range all {
						m.compare()
					}
				}
				all[0].close()
				all = all[1:]
			}
			require.Zero(t, limit.used, "seed %d", seed)
		})
	}
}

func (m *model) step() {
	anywhere := []func(){m.add, m.add, m.add, m.take, m.take, m.take, m.skipAhead, m.suspend, m.wake}
	onTaken := []func(*entry){m.finish, m.finish, m.finish, m.finish, m.requeue, m.delay, m.lend, m.exempt}
	first := m.where(func(e *entry) bool { return e.state == taken && m.predecessor(e) == nil })
	if len(first) == 0 || m.random.IntN(2) == 0 {
		anywhere[m.random.IntN(len(anywhere))]()
		return
	}
	onTaken[m.random.IntN(len(onTaken))](first[m.random.IntN(len(first))])
}

func (m *model) where(match func(*entry) bool) []*entry {
	return slices.DeleteFunc(slices.Clone(m.entries), func(e *entry) bool { return !match(e) })
}

func (m *model) inState(s state) []*entry {
	return m.where(func(e *entry) bool { return e.state == s })
}

// ofKey returns the entries with the key of e, including e.
func (m *model) ofKey(e *entry) []*entry {
	return m.where(func(other *entry) bool { return other == e || (e.key != "" && other.key == e.key) })
}

func (m *model) predecessor(e *entry) *entry {
	same := m.ofKey(e)
	if i := slices.Index(same, e); i > 0 {
		return same[i-1]
	}
	return nil
}

// withLater returns the number of the entries, and of those behind them.
func (m *model) withLater(entries []*entry) (n int) {
	for _, e := range entries {
		n += 1 + len(slices.DeleteFunc(m.ofKey(e)[1:], func(later *entry) bool { return later.state == taken }))
	}
	return n
}

func byRank(a, b *entry) int { return cmp.Compare(a.rank, b.rank) }

func (m *model) ready() []*entry {
	ready := m.where(func(e *entry) bool { return e.state == queued && m.predecessor(e) == nil })
	slices.SortFunc(ready, byRank)
	return ready
}

func (m *model) isSuspended(i *item) bool { return i.key != "" && i.key == m.suspendedKey }

func itemsOf(entries []*entry) (items []*item) {
	for _, e := range entries {
		items = append(items, e.item)
	}
	return items
}

func (m *model) add() {
	if m.asleep {
		return
	}
	var items []*item
	bytes := 0
	for range 1 + m.random.IntN(min(m.room(), 4)) {
		m.lastRank++
		i := keyed([]string{"", "", "a", "a", "b", "c"}[m.random.IntN(6)], strconv.Itoa(m.lastRank))
		i.Bytes = []int{0, 10, 30, 60, 200}[m.random.IntN(5)]
		bytes += i.Bytes
		items = append(items, i)
		m.entries = append(m.entries, &entry{item: i, rank: m.lastRank})
	}
	m.itemSize = bytes / len(items)
	m.queue.Add(items...)
}

func (m *model) take() {
	chains := m.random.IntN(2) == 0
	limit := 1 + m.random.IntN(3)
	declined := strconv.Itoa(m.lastRank - m.random.IntN(6))
	var want []*entry
	for offers := m.ready(); len(offers) > 0 && len(want) < limit; slices.SortFunc(offers, byRank) {
		e := offers[0]
		offers = offers[1:]
		switch {
		case m.isSuspended(e.item):
			e.state = suspended
		case e.id != declined:
			e.state = taken
			want = append(want, e)
			offers = append(offers, m.where(func(next *entry) bool { return chains && m.predecessor(next) == e })...)
		}
	}

	drain(m.queue.notEmpty)
	var got []*item
	m.queue.Take(func() bool { return chains }, func() bool { return len(got) == limit }, func(i *item) bool {
		if i.id != declined {
			got = append(got, i)
		}
		return i.id != declined
	})
	require.True(m.t, slices.Equal(itemsOf(want), got), "the taken items")
}

// drain reports whether the channel had a signal.
func drain(signals chan struct{}) bool {
	select {
	case <-signals:
		return true
	default:
		return false
	}
}

func (m *model) skipAhead() {
	accept := func(i *item) bool { return i.key != "b" }
	var want *entry
	for _, e := range m.ready() {
		m.markLent(e)
		if !e.wasMoved && !m.isSuspended(e.item) && accept(e.item) {
			want = e
		}
	}
	got, ok := m.queue.SkipAhead(accept, func(a, b *item) int { return cmp.Compare(a.Seq(), b.Seq()) })
	require.Equal(m.t, want != nil, ok)
	if ok {
		require.Same(m.t, want.item, got)
		want.state = taken
	}
}

func (m *model) suspend() {
	m.suspendedKey = []string{"", "", "a", "b"}[m.random.IntN(4)]
	for _, e := range m.inState(suspended) {
		if !m.isSuspended(e.item) {
			e.state = queued
		}
	}
	if m.suspendedKey == "" {
		m.queue.Suspend(nil)
		return
	}
	key := m.suspendedKey
	m.queue.Suspend(func(i *item) bool { return i.key == key })
}

// wake ends one delay, because the order of several timers is undefined.
func (m *model) wake() {
	if len(m.entries) == 0 {
		return
	}
	e := m.entries[m.random.IntN(len(m.entries))]
	m.queue.WakeSome(0, func(*item) bool { return true })
	if m.random.IntN(2) == 0 {
		require.Equal(m.t, e.state == delayed, m.queue.Wake(e.item))
	} else {
		m.queue.WakeSome(1, func(i *item) bool { return i == e.item })
	}
	synctest.Wait()
	if e.state == delayed {
		m.moveToBack(e)
	}
}

func (m *model) moveToBack(e *entry) {
	m.lastRank++
	e.rank = m.lastRank
	e.wasMoved = true
	e.state = queued
}

func (m *model) finish(e *entry) {
	m.setExempt(e, false)
	m.queue.Done(e.item)
	if e.hasLent {
		delete(m.lentKeys, e.key)
	}
	m.entries = slices.DeleteFunc(m.entries, func(other *entry) bool { return other == e })
}

func (m *model) requeue(e *entry) { m.putBack(m.ofKey(e)) }

// putBack requeues those of the entries that are taken.
func (m *model) putBack(entries []*entry) {
	entries = slices.DeleteFunc(entries, func(e *entry) bool { return e.state != taken })
	for _, e := range entries {
		m.setExempt(e, false)
		e.state = queued
	}
	require.Empty(m.t, m.queue.Requeue(itemsOf(entries)...))
}

func (m *model) delay(e *entry) {
	m.putBack(m.ofKey(e)[1:])
	m.setExempt(e, false)
	e.state = delayed
	switch m.random.IntN(3) {
	case 0:
		m.queue.RequeueAfter(e.item, 0)
		m.moveToBack(e)
	case 1:
		m.queue.RequeueAfter(e.item, UntilWoken)
	default:
		m.queue.Retry(e.item, time.Hour)
		e.retries = true
	}
}

func (m *model) lend(e *entry) {
	m.queue.Lend(e.item)
	m.markLent(e)
}

func (m *model) markLent(e *entry) {
	e.hasLent = true
	if e.key != "" {
		m.lentKeys[e.key] = true
	}
}

func (m *model) exempt(e *entry) { m.setExempt(e, !e.isExempt) }

func (m *model) setExempt(e *entry, exempt bool) {
	m.queue.Exempt(e.item, exempt)
	e.isExempt = exempt
}

func (m *model) close() {
	unkeyed := func(states ...state) []*item {
		return itemsOf(m.where(func(e *entry) bool { return e.key == "" && slices.Contains(states, e.state) }))
	}
	bySeq := func(a, b *item) int { return cmp.Compare(a.Seq(), b.Seq()) }
	returned := slices.SortedFunc(slices.Values(m.queue.Close()), bySeq)
	require.True(m.t, slices.Equal(unkeyed(queued, delayed, suspended), returned), "the items that Close returns")
	require.True(m.t, slices.Equal(unkeyed(taken), m.queue.Requeue(itemsOf(m.inState(taken))...)), "the items that Requeue returns")
	require.Zero(m.t, m.queue.account.affordable(0))
}

func (m *model) lent() int {
	return len(m.where(func(e *entry) bool { return m.lentKeys[e.key] || (e.key == "" && e.hasLent) }))
}

func (m *model) bytes() (n int) {
	for _, e := range m.where(func(e *entry) bool { return !e.isExempt }) {
		n += e.Bytes
	}
	return n
}

// commonBytes returns what is left when the other queues get their shares.
func (m *model) commonBytes() int {
	left := modelBytes - (len(*m.all)-1)*m.share()
	for _, other := range *m.all {
		left -= other.bytes()
	}
	return left
}

func (m *model) share() int { return modelBytes / 2 / len(*m.all) }

func (m *model) freePlaces() int { return modelCapacity + m.lent() - len(m.entries) }

// fitting returns how many more items the memory limit permits.
func (m *model) fitting() int {
	guaranteed := map[int]int{1: 4, 2: 2, 3: 2}[len(*m.all)] // modelMinItems, divided and rounded up
	return max(max(m.share()-m.bytes(), m.commonBytes())/max(m.itemSize, 1), guaranteed-len(m.entries))
}

// room returns how many items the producer may add.
func (m *model) room() int {
	if len(m.ready()) > modelCapacity/4 && m.freePlaces() < modelCapacity/2 {
		return 0
	}
	return min(m.freePlaces(), m.fitting())
}

func (m *model) compare() {
	q, t, ready := m.queue, m.t, m.ready()
	require.True(t, slices.Equal(itemsOf(m.entries), slices.Collect(q.Held())), "the held items")
	require.Equal(t, len(ready), q.Ready())
	var peeked []*item
	q.Peek(5, func(i *item) { peeked = append(peeked, i) })
	require.True(t, slices.Equal(itemsOf(ready[:min(len(ready), 5)]), peeked), "the next items")
	require.True(t, len(ready) == 0 || len(q.NotEmpty()) > 0, "a worker is woken")

	delays, suspensions, lent := q.Waiting()
	require.Equal(t, [3]int{len(m.inState(delayed)), len(m.inState(suspended)), m.lent()}, [3]int{delays, suspensions, lent})
	require.Equal(t, suspensions, q.Suspended())
	require.Equal(t, len(m.entries)-delays-suspensions, q.Active())
	require.Equal(t, len(ready)+len(m.inState(taken)) > 0, q.Stats().Busy)
	unsuspended := len(m.entries) - m.withLater(m.inState(suspended))
	retrying := m.withLater(m.where(func(e *entry) bool { return e.retries }))
	require.Equal(t, unsuspended < modelCapacity && retrying >= unsuspended, q.Stats().OnlyRetrying)
	m.compareRoom()
}

// compareRoom acts as the producer, which looks at the queue only after a signal.
func (m *model) compareRoom() {
	require.Equal(m.t, m.bytes(), m.queue.account.used)
	if drain(m.queue.notFull) || !m.asleep {
		require.Equal(m.t, m.room(), m.queue.refillSize())
		m.asleep = m.room() <= 0
	}
	if m.asleep && m.commonBytes() >= modelBytes/8 {
		require.LessOrEqual(m.t, m.room(), 0, "the producer sleeps although it has room")
	}
	if m.random.IntN(4) == 0 { // not always, because this registers the queue for a signal
		allLent := len(m.entries) > 0 && m.lent() == len(m.entries)
		require.Equal(m.t, allLent && m.fitting() > 0, m.queue.Starved())
	}
}
