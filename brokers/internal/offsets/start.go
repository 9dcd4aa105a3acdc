// Package offsets has what both Kafka sources do with offsets, apart from their requests: it chooses where a partition
// starts, connects commits to package checkpoint, and describes an offset that the log no longer contains.
package offsets

import (
	"log/slog"
	"math"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/internal/window"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

// Bounds are a partition's first offset, and the offset after its last readable record.
type Bounds struct{ First, End int64 }

// Unknown stands for the bounds of a partition that is offline. Its values are the offsets by which Kafka's protocol
// names the two ends of a log.
var Unknown = Bounds{First: -2, End: -1}

// Resume returns where a partition begins whose group has the usable commit stored: at that offset, or at the checkpoint if
// that is behind. With hold, nothing may run before the next commit; see checkpoint.Assignment.Stopped. t is nil without rewinds.
func Resume(stored commitmeta.Commit, t *checkpoint.Tracker) (at window.Position, hold bool) {
	at = window.Position{Epoch: stored.Epoch, Offset: stored.Offset}
	if t == nil {
		return at, false
	}
	if t.Offset() != stored.Offset {
		at = window.Position{Epoch: -1, Offset: t.Offset()}
	}
	return at, stored.Final()
}

// Choose completes p, which cannot resume, and returns its first offset. With Unknown bounds, that can be one of their
// values. If lost is set, the source's policy for an offset that is out of range must decide instead.
//
// The source must commit the offset before it delivers a message. Otherwise the next owner could choose a later one.
func (h *History) Choose(p *commitmeta.Partition, t *checkpoint.Tracker, log Bounds, logger *slog.Logger) (offset int64, lost bool) {
	end := log.End
	if log == Unknown {
		end = math.MaxInt64
	}
	p.Empty = log != Unknown && log.First >= log.End
	p.Replaced = t.Replaced()
	remembered, ok := t.Remembered(end)
	p.Remembered = ok
	name := partitionOf(*p).String()
	switch p.Start() {
	case commitmeta.ForeignOffset, commitmeta.MissingOffset:
		return log.First, true
	case commitmeta.Recreated:
		logger.Warn("the topic was deleted and recreated; beginning at its first message",
			"partition", name, "committed_before", Committed(*p), "now", log.First)
	case commitmeta.Checkpoint:
		logger.Warn(commitmeta.CheckpointWarning, "partition", name, "now", remembered)
		return remembered, false
	case commitmeta.Configured:
		if p.StartLast {
			return h.startAtEnd(*p, log, logger), false
		}
	}
	return log.First, false
}

// startAtEnd returns the first offset for StartLast. In a mirror, that can skip unhandled messages.
func (h *History) startAtEnd(p commitmeta.Partition, log Bounds, logger *slog.Logger) int64 {
	name := partitionOf(p).String()
	to := h.RememberEnd(name, p.Metadata.TopicID, -1, log.End)
	if h.switched() {
		logger.Warn(commitmeta.MirrorSkipWarning, "partition", name, "now", to)
	}
	return to
}

// Committed returns the group's offset of p, even if it is unusable, or -1.
func Committed(p commitmeta.Partition) int64 {
	if p.Commit == nil {
		return -1
	}
	return p.Commit.Offset
}
