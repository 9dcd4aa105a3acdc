package dispatch

import "time"

// place is a waiting lane's place in line for a local consumer. Its zero value means that no lane waits.
type place struct {
	since time.Time // when the lane began to wait
	seq   int64     // of its first event, or hadTurn
}

// hadTurn is the seq of a lane that waits again. Its events may be old, but others have waited longer for a turn.
const hadTurn = 0

// readTogether is the difference in waiting time below which the older event goes first. The shards of a
// backlog are read one after another, so by time alone, the first shard's lanes would all precede the second's.
const readTogether = time.Second

func (p place) isTaken() bool { return !p.since.IsZero() }

// isBefore is not transitive, so it cannot sort places.
func (p place) isBefore(other place) bool {
	bothAreNew := p.seq != hadTurn && other.seq != hadTurn
	if bothAreNew && p.since.Sub(other.since).Abs() < readTogether {
		return p.seq < other.seq
	}
	return p.since.Before(other.since)
}
