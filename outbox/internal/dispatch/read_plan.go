package dispatch

import (
	"maps"
	"slices"
	"time"
)

const (
	// skipAfter is how many events of one topic a shard holds before its main scan skips that topic.
	skipAfter = 32
	// maxCountedTopics limits the memory for counting those events. Forgetting a count only delays the skip.
	maxCountedTopics = 1 << 14

	// sampleSize is how many rows a main scan reads while it tests whether its rows are sparse.
	sampleSize = 2 * skipAfter
	// sparseGap is the mean distance between the sequence values of a main scan from which its rows count
	// as sparse. All shards share one sequence, so the distance is about shards if no row is skipped.
	sparseGap = 16 * shards

	// maxLanesForReadAhead is the number of held lanes from which a shard no longer reads ahead; see nextTopic.
	maxLanesForReadAhead = 1 << 17
	// maxHeldLanes is the number from which it also stops its main scan. That limits the memory of heldIndex.
	maxHeldLanes = maxLanesForReadAhead + 1<<15

	// maxReadAheadDelay is the longest delay between scans of a topic that find nothing to publish.
	maxReadAheadDelay = 250 * time.Millisecond
	// recheckInterval is the time between scans of a topic whose only known target is unavailable.
	// The publisher may assign later events of the topic to another target, and only a scan can reveal that.
	recheckInterval = 30 * time.Second
)

// shardReader decides which rows the next batch of one shard reads, so that the backlog of one topic
// does not delay the others.
//
// The publisher assigns each event to a target, such as a queue or a partition, which can be paused or
// busy. An event that a batch has read but left in the table is held, and the reader remembers it. An event
// is settled when it leaves the table, because it was published or moved to failed_messages.
//
// A batch reads from three sources:
//
//   - Held events are read again when their target has capacity.
//   - The main scan reads new rows in order, except those of skipped topics.
//   - A topic is skipped once many of its events are held. It then has a position of its own, from which
//     it is scanned only as fast as its target takes events. It rejoins the main scan when it has caught up.
//
// A lane belongs to one topic, and so to one scan, which keeps its order. The reader is only a cache,
// and may be replaced by an empty one at any time. The zero value is empty. It is not safe for concurrent
// use: it belongs to the shard's running batch, or else to the scheduler.
type shardReader struct {
	held   heldIndex
	leased map[int64]bool // the lanes that other dispatchers had leased at the last batch

	main     position
	lastSeen int64   // the highest sequence value that the main scan has passed
	density  density // of the main scan's next rows

	skipped    map[string]*skippedTopic
	heldCounts map[string]int // by topic: the events that the main scan has added to held
}

// density is the reader's estimate of how the rows of the main scan lie among those of skipped topics. A
// scan in order must pass every skipped row, so the index of topics finds sparse rows faster. Each main
// scan renews the estimate.
type density uint8

const (
	dense       density = iota // scan in order
	maybeSparse                // the scan has reached the end, or a backlog was just skipped: read a sample by the index
	sparse                     // the last scan has used the index, and has confirmed that it is needed
)

// skippedTopic is a topic that the main scan leaves out.
type skippedTopic struct {
	position
	target string // of its last held event
	// named is set while every event has had a target with the topic's name. brokers.Target reserves
	// that name for a topic's only target.
	named    bool
	lastScan time.Time
	delay    time.Duration // between scans; it grows while they can neither publish nor settle an event
}

// position says which rows of a scan have been read. A single number is not enough, because a
// transaction can commit a low sequence value late. The floor is therefore at most cursor.stableSeq+1:
// all transactions with a value up to stableSeq have ended.
type position struct {
	floor int64   // every row below it has been read
	skip  []int64 // the rows from floor upward that have been read and held; unrelated to skipped topics
}

// batchPlan lists what one batch reads.
type batchPlan struct {
	selected selection // of the held events
	topic    *scan     // of one skipped topic, or nil
	main     *scan     // or nil
}

// scan is one query for rows that have not been read yet.
type scan struct {
	kind   scanKind
	from   position
	topics []string // the topic to read for oneTopic, or else the topics to skip
	limit  int

	// Set by the batch.
	entries  []*entry
	complete bool // no further row was visible
}

type scanKind int

const (
	inOrder   scanKind = iota // walks the shard in the order of seq
	byTopics                  // finds the same rows through the index of topics
	oneTopic                  // reads one skipped topic
	scanKinds                 // the number of kinds
)

func (r *shardReader) empty() bool { return r.held.laneCount() == 0 && len(r.skipped) == 0 }

// plan returns what the next batch reads, or false if it would have nothing to do. hasNew reports
// that the shard may have unread rows, and from is the dispatcher's knowledge of the sequence. If plan returns
// true, the caller must pass the plan to finish or abandon, or replace the reader with an empty one if the batch fails.
func (r *shardReader) plan(t *targets, capacity capacityFunc, from cursor, batchSize int, hasNew, mayReadBacklog bool) (batchPlan, bool) {
	var p batchPlan
	if mayReadBacklog {
		p.selected = r.held.choose(capacity, (batchSize+1)/2) // leaves room for new events
	}
	room := batchSize - len(p.selected.seqs)

	topic, due := r.nextTopic(t)
	if mayReadBacklog && due && room > 0 {
		p.topic = &scan{kind: oneTopic, from: r.skipped[topic].position, topics: []string{topic}, limit: (room + 3) / 4}
		room -= p.topic.limit
	}
	canRead := room > 0 && r.held.laneCount() < maxHeldLanes
	if canRead {
		p.main = &scan{kind: inOrder, from: r.main, topics: slices.Collect(maps.Keys(r.skipped)), limit: room}
		mayPassBacklog := len(r.skipped) > 0 && from.isFarAhead(r.main.floor, batchSize)
		if mayPassBacklog && r.density != dense {
			p.main.kind = byTopics
			if r.density == maybeSparse { // the rows may be dense from here, and then a scan in order is cheaper
				p.main.limit = min(room, sampleSize)
			}
		}
	}
	readsNew := hasNew && canRead
	readsBacklog := p.topic != nil || len(p.selected.seqs) > 0
	return p, readsNew || readsBacklog
}

// nextTopic returns a skipped topic that is worth scanning now. That is so if its target has capacity that
// the held events do not use. Otherwise the reader may read ahead: it scans the topic although the target
// can take nothing, and holds what it finds.
func (r *shardReader) nextTopic(t *targets) (topic string, due bool) {
	mayReadAhead := r.held.laneCount() < maxLanesForReadAhead
	for topic, s := range r.skipped { // in random order, which is fair
		switch {
		case time.Since(s.lastScan) < s.delay:
		case !r.held.waitsFor(s.target) && t.freeLanes(s.target) > 0:
			return topic, true
		case mayReadAhead && s.needsReadAhead(t, topic):
			return topic, true
		}
	}
	return "", false
}

// needsReadAhead reports whether the unread events of the topic may include one that can be sent now.
func (s *skippedTopic) needsReadAhead(t *targets, topic string) bool {
	hasOneTarget := s.named && t.topics.hasOnly(topic, s.target)
	if !hasOneTarget || time.Since(s.lastScan) >= recheckInterval {
		return true // other targets may have events behind the held ones
	}
	// A paused target resumes only after it has accepted an event. If all held events wait for retries of
	// their lanes, that event must come from another lane.
	return t.lacksProbe(s.target)
}

// abandon undoes plan, for a batch that did not get the lock of its shard.
func (r *shardReader) abandon(p batchPlan) { r.held.restore(p.selected) }

// finish records a committed batch. reread holds the selected events that still existed. Topics are
// skipped only if canSkip is true, because scanning one topic requires an index.
func (r *shardReader) finish(p batchPlan, reread []*entry, from cursor, canSkip bool) {
	r.held.update(p.selected, reread)
	if p.main != nil {
		r.finishMain(p.main, from)
	}
	if p.topic != nil {
		r.finishTopic(p.topic, from)
	}
	if p.main != nil && canSkip {
		r.skipBacklogs(p.main.entries)
	}
	if r.empty() {
		*r = shardReader{} // without held rows, a batch starts at the dispatcher's own position, cursor.seq
	}
}

// finishMain advances the main scan, and estimates the density of its next rows.
func (r *shardReader) finishMain(s *scan, from cursor) {
	r.hold(s.entries)
	r.main.advance(s, from.stableSeq)
	if len(s.entries) > 0 {
		r.lastSeen = max(r.lastSeen, s.entries[len(s.entries)-1].seq)
	}
	if s.complete && len(r.skipped) > 0 {
		r.lastSeen = max(r.lastSeen, from.lastAllocated)
	}
	scattered := s.meanGap() >= sparseGap
	// While an open transaction keeps the floor low, a scan in order would pass the skipped rows each time.
	floorLags := r.main.floor <= r.lastSeen
	needsIndex := scattered || floorLags
	switch {
	case s.kind == byTopics && needsIndex:
		r.density = sparse
	case s.complete:
		r.density = maybeSparse
	default:
		r.density = dense
	}
}

// finishTopic advances the scan of a skipped topic, and returns the topic to the main scan if it can.
func (r *shardReader) finishTopic(s *scan, from cursor) {
	topic := s.topics[0]
	skipped := r.skipped[topic]
	r.hold(s.entries)
	skipped.advance(s, from.stableSeq)
	skipped.lastScan = time.Now()
	for _, e := range s.entries {
		skipped.named = skipped.named && e.target.Name == topic
		if !e.settled() {
			skipped.target = e.target.Name
		}
	}
	// An event behind a failed one moves to failed_messages without a call of the publisher, which is progress too.
	progressed := slices.ContainsFunc(s.entries, func(e *entry) bool { return e.called || e.settled() })
	otherTargetsMayFollow := !skipped.named && !s.complete
	if progressed || otherTargetsMayFollow {
		skipped.delay = 0
	} else {
		// This paces idle scans, from zero and without jitter. Package backoff is for failures.
		skipped.delay = min(2*skipped.delay+time.Millisecond, maxReadAheadDelay)
	}
	// The topic has caught up. With a lower floor, the main scan would read the topic's held events a second time.
	if s.complete && r.main.floor >= skipped.floor {
		r.main.skip = append(r.main.skip, skipped.skip...)
		delete(r.skipped, topic)
	}
}

// hold adds the events that remain in the outbox to the index.
func (r *shardReader) hold(entries []*entry) {
	for _, e := range entries {
		if !e.settled() {
			r.held.add(e)
		}
	}
}

// skipBacklogs counts the held events of a main scan, and skips the topics that have too many. It does not
// count an event that was passed to the publisher.
func (r *shardReader) skipBacklogs(entries []*entry) {
	held := 0
	skippedBefore := len(r.skipped)
	for _, e := range entries {
		if e.settled() || e.called {
			continue
		}
		held++
		if r.skipped[e.Topic] != nil {
			continue
		}
		if r.heldCounts == nil || len(r.heldCounts) >= maxCountedTopics {
			r.heldCounts = map[string]int{}
		}
		r.heldCounts[e.Topic]++
		if r.heldCounts[e.Topic] >= skipAfter {
			r.skip(e.Topic, e.target.Name)
		}
	}
	foundBacklog := len(r.skipped) > skippedBefore && 2*held > len(entries)
	if foundBacklog && r.density == dense {
		r.density = maybeSparse
	}
}

// skip gives topic a position of its own, which begins where the main scan is.
func (r *shardReader) skip(topic, target string) {
	if r.skipped == nil {
		r.skipped = map[string]*skippedTopic{}
	}
	r.skipped[topic] = &skippedTopic{
		position: position{floor: r.main.floor, skip: slices.Clone(r.main.skip)},
		target:   target,
		named:    target == topic,
		lastScan: time.Now(),
	}
	delete(r.heldCounts, topic)
}

// meanGap returns the mean distance between the sequence values that s has read.
func (s *scan) meanGap() int64 {
	n := len(s.entries)
	if n < 2 {
		return 0
	}
	return (s.entries[n-1].seq - s.entries[0].seq) / int64(n-1)
}

// advance moves p past the rows of s. No row up to stableSeq can have committed after s was read.
func (p *position) advance(s *scan, stableSeq int64) {
	for _, e := range s.entries {
		if !e.settled() {
			p.skip = append(p.skip, e.seq)
		}
	}
	if s.complete {
		p.floor = max(p.floor, stableSeq+1)
	} else if len(s.entries) > 0 {
		last := s.entries[len(s.entries)-1].seq
		p.floor = max(p.floor, min(last, stableSeq)+1)
	}
	p.skip = slices.DeleteFunc(p.skip, func(seq int64) bool { return seq < p.floor })
}
