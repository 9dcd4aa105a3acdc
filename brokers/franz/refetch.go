package franz

import "github.com/twmb/franz-go/pkg/kgo"

// rewindSoon makes the poll loop call refetchDropped. It does not block.
func (s *session) rewindSoon() {
	s.rewindDue.Store(true)
	if cancel := s.cancelPoll.Load(); cancel != nil {
		(*cancel)()
	}
}

// refetchDropped returns the client to the records that buffers have dropped. Only the poll loop may call it, between two
// polls, so that no record from before the return can follow it.
func (s *session) refetchDropped() {
	if !s.rewindDue.Swap(false) {
		return
	}
	// The lock keeps a partition from being removed, so that its position cannot replace that of a later assignment.
	s.mu.Lock()
	defer s.mu.Unlock()
	pending := map[*buffer]*kgo.EpochOffset{}
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for id, p := range s.partitions {
		to := p.buffer.pendingRewind()
		if to == nil || p.stopped.Load() {
			continue
		}
		if offsets[id.topic] == nil {
			offsets[id.topic] = map[int32]kgo.EpochOffset{}
		}
		offsets[id.topic][id.number] = *to
		pending[p.buffer] = to
	}
	s.client.SetOffsets(offsets)
	for b, to := range pending {
		b.rewound(to)
	}
}
