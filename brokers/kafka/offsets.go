package kafka

import (
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// offset is a committed offset, or one to commit.
type offset struct {
	at           int64          // negative when there is none
	epoch        int32          // leader epoch of the message before it, or -1
	metadata     commitMetadata // of the current topic
	staleTopicID string         // set if the offset was committed for another topic with this name
	mark         string         // of the committed offset; see package checkpoint
	drained      bool           // of the committed offset; see commitMetadata
	added        bool           // the partition was added after the group began to read the topic
}

// commitMetadata is stored with each committed offset. The topic ID detects a recreated topic,
// because the group stores offsets by name only. The partition count detects partitions added
// later. An offset without metadata comes from another client or an operator, and is trusted.
type commitMetadata struct {
	id         wire.TopicID // zero if the brokers have no topic IDs
	partitions int          // count when the group first read the topic; 0 if unknown
	mark       string       // with consumer.Config.Rewind; see package checkpoint
	drained    bool         // with a mark; see checkpoint.Assignment.Drained
}

const metadataPrefix = "ackafter"

// String returns the text to store: "ackafter topic-id=Jx0q… partitions=3".
func (m commitMetadata) String() string {
	var b strings.Builder
	if !m.id.IsZero() {
		b.WriteString(" topic-id=" + m.id.String())
	}
	if m.partitions > 0 {
		b.WriteString(" partitions=" + strconv.Itoa(m.partitions))
	}
	if m.mark != "" {
		b.WriteString(" checkpoint=" + m.mark)
	}
	if m.drained {
		b.WriteString(" drained")
	}
	if b.Len() == 0 {
		return ""
	}
	return metadataPrefix + b.String()
}

// parseCommitMetadata parses the output of String. It returns the topic ID as text, and leaves m.id
// zero. It returns zero values for any other text.
func parseCommitMetadata(metadata string) (id string, m commitMetadata) {
	words := strings.Fields(metadata)
	if len(words) == 0 || words[0] != metadataPrefix {
		return "", m
	}
	for _, word := range words[1:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "topic-id":
			id = value
		case "partitions":
			if n, err := strconv.Atoi(value); err == nil && n > 0 {
				m.partitions = n
			}
		case "checkpoint":
			m.mark = value
		case "drained":
			m.drained = true
		}
	}
	return id, m
}

// epochs maps offsets to leader epochs. The epoch is committed with an offset, so that the
// partition's next owner can detect log truncation.
type epochs []span

// span is a range of offsets with one leader epoch.
type span struct {
	first, last int64
	epoch       int32
}

// add adds the offsets of a batch. Gaps that compaction left have no epoch.
func (e epochs) add(b *wire.Batch) epochs {
	if b.Err != nil {
		return e
	}
	if n := len(e); n > 0 && e[n-1].epoch == b.LeaderEpoch && e[n-1].last+1 >= b.Base {
		e[n-1].last = max(e[n-1].last, b.Last)
		return e
	}
	return append(e, span{b.Base, b.Last, b.LeaderEpoch})
}

// from drops the spans that end below an offset.
func (e epochs) from(offset int64) epochs {
	for len(e) > 0 && e[0].last < offset {
		e = e[1:]
	}
	return e
}

// of returns the epoch of an offset, or -1 when it is not known.
func (e epochs) of(offset int64) int32 {
	for _, s := range e {
		if s.first <= offset && offset <= s.last {
			return s.epoch
		}
	}
	return -1
}
