package dispatch

import (
	"maps"
	"slices"
	"time"
)

const (
	// retryCommitLag is how long after its due time a retry is expected to be committed, at the latest.
	retryCommitLag = 2 * time.Second
	// minSeekInterval is the shortest time between two seeks; see retryBacklog.othersFrom.
	minSeekInterval = time.Second
	// lookAheadInterval is the time between reads that look for another target in a waiting topic.
	lookAheadInterval = time.Second
)

// retryBacklog lists the waiting topics: those with more due retries than their target can take. A
// target is what the publisher sends to and what can fail by itself, such as a queue or a partition.
// A batch reads the due retries of all other topics, and of each waiting topic only as many as its
// target can take. The rest stay due in failed_messages, and cost neither a read nor a write.
//
// That works if all events of a topic have one target. A topic with several targets is read at full
// speed instead, and the retries that cannot be sent are postponed to make room for its other targets.
// Only the publisher knows an event's target, so targets.topics learns them from each batch, and its
// hasOnly means that no other target has been seen so far.
//
// A lane is the events of one topic and key. The queries select a lane by its first event, so a
// limit on retries counts lanes, and no decision of the backlog can change the order within one.
//
// The retry poller owns the backlog. It is not safe for concurrent use.
type retryBacklog struct {
	targets   *targets
	batchSize int

	waiting map[string]*waitingTopic // by topic

	// othersFrom is the due time at which the read of the other topics begins, so that it need not pass
	// the older retries of the waiting topics. Each read advances it. A retry that is committed late can
	// lie before it, so retryQueue.seek regularly asks the database for the correct value.
	othersFrom time.Time
	nextSeek   time.Time // when the next seek is due; zero forces one before the next read
	nextLook   time.Time // when planRead may next look ahead
}

type waitingTopic struct {
	target   string
	lookedAt time.Time // the retries that are due at or before it have no other target
}

// topicRead asks for the first due retries of some waiting topics. The slices are parallel.
type topicRead struct {
	topics []string
	limits []int64     // how many retries to read
	after  []time.Time // retries that are due at or before it are skipped
	ahead  string      // the topic that is read to look for other targets, if any
}

func (r *topicRead) add(topic string, limit int, after time.Time) {
	r.topics = append(r.topics, topic)
	r.limits = append(r.limits, int64(limit))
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

// planRead returns what the next batch reads of the waiting topics: at most half a batch.
//
// A topic whose target can take nothing may have retries for another target further back. So once per
// lookAheadInterval, planRead gives the remaining room to such a topic, and advances nextLook.
func (b *retryBacklog) planRead() topicRead {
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
		mayHaveOtherTargets := w.target != topic // brokers.Target reserves that name for a topic's only target
		if lanes > 0 {
			r.add(topic, min(lanes, room), time.Time{})
			room -= min(lanes, room)
		} else if mayHaveOtherTargets && time.Now().After(b.nextLook) {
			r.add(topic, room, w.lookedAt)
			r.ahead = topic
			room = 0
			b.nextLook = time.Now().Add(lookAheadInterval)
		}
	}
	return r
}

// finishRead records that r has found entries, which are sorted by due time within each topic. A
// topic without due retries stops waiting.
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
		// The read's limit in bytes may have cut off the topic's retries. Removing it is still safe:
		// after the seek, they are read with the other topics, and the topic is marked as waiting again.
		if topic != r.ahead && !found {
			delete(b.waiting, topic)
			b.nextSeek = time.Time{}
		}
	}
}

// finishOthers records that a read of the other topics has found entries, sorted by due time, at the
// database's time now. The next read begins no later than the first entry, which may still be due.
func (b *retryBacklog) finishOthers(entries []*entry, now time.Time) {
	b.othersFrom = now.Add(-retryCommitLag)
	if len(entries) > 0 && entries[0].due.Before(b.othersFrom) {
		b.othersFrom = entries[0].due
	}
}

// markWaiting records that the target of the retry e could not take it.
func (b *retryBacklog) markWaiting(e *entry) {
	if b.waiting[e.Topic] == nil {
		b.waiting[e.Topic] = &waitingTopic{target: e.target.Name}
		b.nextSeek = time.Time{}
	}
}

// mayStayDue reports whether e, which was passed to markWaiting, delays no other target by staying
// due. Otherwise the caller must postpone it.
func (b *retryBacklog) mayStayDue(e *entry) bool {
	target := b.waiting[e.Topic].target
	return target == e.target.Name && b.targets.topics.hasOnly(e.Topic, target)
}
