package checkpoint

import (
	"fmt"
	"hash/fnv"
	"time"
)

// series is an unbroken sequence of checkpoints of one partition.
type series struct {
	id    int64 // when it began, in Unix microseconds; greater than that of the series it replaced
	first int64 // the offset at which it began
	// initial reports that the group had not read the partition before, so that nothing below
	// first can be lost.
	initial bool
}

func (s series) hasBegun() bool { return s.id != 0 }

func (s series) age() time.Duration { return time.Since(time.UnixMicro(s.id)) }

// mark states that a committed offset is a checkpoint. It repeats the offset and names its owner,
// because tools that move or copy offsets may keep their metadata, and because a renamed
// subscriber would apply replayed messages a second time.
type mark struct {
	offset int64
	series series
	owner  uint32
}

const markFormat = "%d,%d,%d,%t,%08x"

// String returns the stored form, which has no spaces.
func (m mark) String() string {
	return fmt.Sprintf(markFormat, m.offset, m.series.id, m.series.first, m.series.initial, m.owner)
}

// parseMark parses the output of String, and reports whether text is a valid mark.
func parseMark(text string) (mark, bool) {
	var m mark
	_, err := fmt.Sscanf(text, markFormat, &m.offset, &m.series.id, &m.series.first, &m.series.initial, &m.owner)
	if err != nil || m.String() != text {
		return mark{}, false
	}
	return m, m.series.id > 0 && 0 <= m.series.first && m.series.first <= m.offset
}

func ownerOf(subscriber string, p Partition) uint32 {
	h := fnv.New32a()
	fmt.Fprintf(h, "%s\x00%s\x00%s", subscriber, p.Group, p)
	return h.Sum32()
}
