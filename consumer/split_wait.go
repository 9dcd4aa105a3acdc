package consumer

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ackafter/ackafter/internal/broker/sourcelink"
)

// wait combines the waits of the shards that have messages. The result is partial, because the
// source must deliver to the other shards for as long as it safely can.
func (s *Splitter) wait() *sourcelink.Wait {
	sub := s.subscription()
	if sub == nil {
		return nil
	}
	var waits []*sourcelink.Wait
	for _, stream := range sub.openStreams() {
		if len(stream.router.oldest()) > 0 {
			waits = append(waits, &sourcelink.Wait{Reason: "a message has no shard", Partial: true})
		}
		for _, shard := range s.shards {
			if stream.backlogs[shard].unsettled.Load() == 0 {
				continue
			}
			if w := s.shardWait(shard); w != nil {
				waits = append(waits, w)
			}
		}
	}
	if len(waits) == 0 {
		return nil
	}
	if i := slices.IndexFunc(waits, (*sourcelink.Wait).Probes); i >= 0 {
		return waits[i]
	}
	over := func() bool { return slices.ContainsFunc(waits, func(w *sourcelink.Wait) bool { return w.Over() }) }
	return &sourcelink.Wait{Reason: waits[0].Reason, Partial: true, Over: over}
}

func (s *Splitter) shardWait(shard string) *sourcelink.Wait {
	report := s.link(shard).Wait
	if report == nil {
		over := func() bool { return s.link(shard).Wait != nil }
		return &sourcelink.Wait{Reason: fmt.Sprintf("shard %q has no running runner", shard), Partial: true, Over: over}
	}
	w := report()
	if w == nil {
		return nil
	}
	return &sourcelink.Wait{Reason: fmt.Sprintf("shard %q: %s", shard, w.Reason), Partial: true, Over: w.Over}
}

func (s *subscription) openStreams() []*splitStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.streams))
}
