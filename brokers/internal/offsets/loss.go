package offsets

import (
	"errors"
	"fmt"
	"time"
)

// leaderChangeTime is how long brokers may disagree about the leader of a partition.
const leaderChangeTime = 2 * time.Second

// Doubt keeps a source from believing a stale leader, whose log can end before an offset that is valid. The zero value is
// ready, and replaces it after a fetch has succeeded. It is not safe for concurrent use.
type Doubt struct{ since time.Time }

// Confirmed records that an offset is out of range, and reports whether it has been so for longer than a leader change lasts.
func (d *Doubt) Confirmed() bool {
	if d.since.IsZero() {
		d.since = time.Now()
	}
	return time.Since(d.since) > leaderChangeTime
}

// The texts below continue a sentence that has named the committed offset.

const truncated = "a broker has lost messages, and others may have been written in their place (unclean leader election?)"

// UnknownEpoch describes an offset whose leader epoch the broker does not know.
const UnknownEpoch = "but the log does not contain its leader epoch: " + truncated

// Diverges describes a log that matches what was read only up to the offset at.
func Diverges(at int64) string { return fmt.Sprintf("but the log diverges at %d: %s", at, truncated) }

// Lacks describes an offset that is outside b.
func (b Bounds) Lacks(offset int64) string {
	holds := fmt.Sprintf("but the log holds %d to %d: ", b.First, b.End)
	if offset < b.First {
		return holds + "its retention has deleted offsets that were not read, which held messages or only transaction markers"
	}
	return holds + "the topic was deleted and created again, or a broker has lost messages"
}

// KeepingCommitVersion is the version of OffsetCommit in Kafka 2.1. Older brokers expire the offset of an idle partition
// although the group has members (KIP-211).
const KeepingCommitVersion = 5

// CheckExpiry reports the consequence of such a broker. It causes redeliveries, and skips messages if a new group starts last.
// startFirst names the source's setting that avoids that.
func CheckExpiry(startsLast bool, startFirst string) (warning string, err error) {
	const problem = "the brokers are older than Kafka 2.1, and expire the offset of an idle partition after offsets.retention.minutes"
	if startsLast {
		return "", errors.New(problem + "; a start at the end would then skip messages: upgrade them, or choose " + startFirst)
	}
	return problem + "; it is then read again from its first message: upgrade them", nil
}
