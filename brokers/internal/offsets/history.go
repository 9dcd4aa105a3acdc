package offsets

import (
	"sync"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
)

// History holds what the assignments of one Run know about its topics. The zero value is ready, and is safe for
// concurrent use.
type History struct {
	mu   sync.Mutex
	ids  commitmeta.TopicIDs
	ends map[string]rememberedEnd // by partition
}

// rememberedEnd is an end offset that was chosen as a partition's start.
type rememberedEnd struct {
	topicID  string
	replaces int64 // the unusable committed offset that it replaces; negative for none
	at       int64
}

// RememberEnd returns the first known end offset that was passed for this reset. If committing it fails, the retry
// must not start at a later end, which would skip the messages in between.
func (h *History) RememberEnd(partition, topicID string, replaces, now int64) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ends == nil {
		h.ends = map[string]rememberedEnd{}
	}
	end, seen := h.ends[partition]
	if !seen || end.at < 0 || end.topicID != topicID || end.replaces != replaces {
		end = rememberedEnd{topicID, replaces, now}
		h.ends[partition] = end
	}
	return end.at
}

// Observe records the ID of a topic that exists, and reports whether it was recreated during this Run.
func (h *History) Observe(cluster, topic, id string) (recreated bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ids.Observe(cluster, topic, id)
}

// switched reports whether the cluster has changed during this Run.
func (h *History) switched() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ids.Switched()
}
