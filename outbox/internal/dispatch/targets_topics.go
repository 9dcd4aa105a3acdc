package dispatch

import "sync"

// maxKnownTopics limits the memory of topicTargets. A forgotten topic is learned again from its next events.
const maxKnownTopics = 1 << 16

// topicTargets learns which topics go to more than one target, such as a Kafka topic with several
// partitions. The database can skip only a whole topic, because only the publisher knows the target of
// an event. The zero value is empty. It is safe for concurrent use.
type topicTargets struct {
	mu      sync.Mutex
	byTopic map[string]topicTarget // without the targets that are named after their topic
}

type topicTarget struct {
	name    string
	several bool
}

// record notes the targets of entries.
func (t *topicTargets) record(entries []*entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byTopic == nil || len(t.byTopic) >= maxKnownTopics {
		t.byTopic = map[string]topicTarget{}
	}
	for _, e := range entries {
		if e.target.Name == e.Topic {
			continue
		}
		known, ok := t.byTopic[e.Topic]
		if !ok {
			t.byTopic[e.Topic] = topicTarget{name: e.target.Name}
		} else if !known.several && known.name != e.target.Name {
			t.byTopic[e.Topic] = topicTarget{several: true}
		}
	}
}

// hasOnly reports whether no event of topic is known to have another target.
func (t *topicTargets) hasOnly(topic, target string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	known, ok := t.byTopic[topic]
	return !ok || known == topicTarget{name: target}
}
