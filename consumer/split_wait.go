package consumer

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ackafter/ackafter/internal/brokerlink"
)

// wait combines the waits of the shards that have messages. The result is partial, because the
// source must deliver to the other shards for as long as it safely can.
func (s *Splitter) wait() *brokerlink.Wait {
	sub := s.subscription()
	if sub == nil {
		return nil
	}
	var waits []*brokerlink.Wait
	for _, stream := range sub.openStreams() {
		if len(stream.router.oldest()) > 0 {
			waits = append(waits, &brokerlink.Wait{Reason: "a message has no shard", Partial: true})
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
	if i := slices.IndexFunc(waits, (*brokerlink.Wait).Probes); i >= 0 {
		return waits[i]
	}
	over := func() bool { return slices.ContainsFunc(waits, func(w *brokerlink.Wait) bool { return w.Over() }) }
	return &brokerlink.Wait{Reason: waits[0].Reason, Partial: true, Over: over}
}

func (s *Splitter) shardWait(shard string) *brokerlink.Wait {
	report := s.link(shard).Wait
	if report == nil {
		over := func() bool { return s.link(shard).Wait != nil }
		return &brokerlink.Wait{Reason: fmt.Sprintf("shard %q has no running runner", shard), Partial: true, Over: over}
	}
	w := report()
	if w == nil {
		return nil
	}
	return &brokerlink.Wait{Reason: fmt.Sprintf("shard %q: %s", shard, w.Reason), Partial: true, Over: w.Over}
}

func (s *subscription) openStreams() []*splitStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.streams))
}
