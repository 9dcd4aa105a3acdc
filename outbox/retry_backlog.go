package outbox

import (
	"maps"
	"slices"
	"time"
)

const (
	// retryCommitLag is how long after its due time a retry is expected to be visible at the latest.
	retryCommitLag = 2 * time.Second
	// minSeekInterval is the shortest time between the queries that find the retries that were later than that.
	minSeekInterval = time.Second
	// lookAheadInterval is the time between reads that look for another target in a waiting topic.
	lookAheadInterval = time.Second
)

// retryBacklog lists the topics that have more due retries than their target can take. A batch reads
// the due retries of all other topics, and of each waiting topic only as many as its target can take.
// The rest stay due in failed_messages, and cost neither a read nor a write.
//
// That works if all events of a topic have one target. A topic with several targets is read at full
// speed instead, and the retries that cannot be sent are postponed to make room for its other targets.
//
// The backlog is only a filter: the query itself keeps the order of a lane. The retry poller owns it.
type retryBacklog struct {
	targets   *targets
	batchSize int

	waiting    map[string]*waitingTopic
	othersFrom time.Time // no retry of a topic that is not waiting is due before it
	nextSeek   time.Time // when othersFrom must be computed again
	nextLook   time.Time
}

type waitingTopic struct {
	target   string
	lookedAt time.Time // the retries that were due until then have no other target
}

// topicRead asks for the first due retries of some waiting topics. The slices are parallel.
type topicRead struct {
	topics []string
	lanes  []int64     // how many retries to read
	after  []time.Time // retries that were due until then are skipped
	ahead  string      // the topic that is read to look for other targets, if any
}

func (r *topicRead) add(topic string, lanes int, after time.Time) {
	r.topics = append(r.topics, topic)
	r.lanes = append(r.lanes, int64(lanes))
	r.after = append(r.after, after)
}

func (b *retryBacklog) topics() []string { return slices.Collect(maps.Keys(b.waiting)) }

// anyReady reports whether the retries of some waiting topic are worth reading.
func (b *retryBacklog) anyReady() bool {
	for topic, w := range b.waiting {
		if !b.targets.topics.hasOnly(topic, w.target) || b.targets.freeLanes(w.target) > 0 {
			return true
		}
	}
	return false
}

// nextRead returns what the next batch reads of the waiting topics: at most half a batch.
func (b *retryBacklog) nextRead() topicRead {
	var r topicRead
	room := (b.batchSize + 1) / 2
	for topic, w := range b.waiting { // in random order, which is fair
		if room == 0 {
			break
		}
		lanes := room
		if b.targets.topics.hasOnly(topic, w.target) {
			lanes = b.targets.freeLanes(w.target)
		}
		if lanes > 0 {
			r.add(topic, min(lanes, room), time.Time{})
			room -= min(lanes, room)
		} else if w.target != topic && time.Now().After(b.nextLook) {
			r.add(topic, room, w.lookedAt)
			r.ahead = topic
			room = 0
			b.nextLook = time.Now().Add(lookAheadInterval)
		}
	}
	return r
}

// finishRead records that r has found entries. A topic without due retries stops waiting.
func (b *retryBacklog) finishRead(r topicRead, entries []*entry) {
	lastDue := map[string]time.Time{}
	for _, e := range entries {
		lastDue[e.Topic] = e.due
	}
	for _, topic := range r.topics {
		due, found := lastDue[topic]
		if topic == r.ahead && found {
			b.waiting[topic].lookedAt = due
		}
		// The read may have ended at its size limit. Then the topic waits again after the next seek.
		if topic != r.ahead && !found {
			delete(b.waiting, topic)
			b.nextSeek = time.Time{}
		}
	}
}

// finishOthers records that a read of the other topics has found entries, at the database's time now.
func (b *retryBacklog) finishOthers(entries []*entry, now time.Time) {
	b.othersFrom = now.Add(-retryCommitLag)
	if len(entries) > 0 && entries[0].due.Before(b.othersFrom) {
		b.othersFrom = entries[0].due
	}
}

// wait makes the topic of an unsent retry wait. It reports whether the retry may stay due.
func (b *retryBacklog) wait(e *entry) bool {
	if b.waiting[e.Topic] == nil {
		b.waiting[e.Topic] = &waitingTopic{target: e.target.Name}
		b.nextSeek = time.Time{}
	}
	target := b.waiting[e.Topic].target
	return target == e.target.Name && b.targets.topics.hasOnly(e.Topic, target)
}
