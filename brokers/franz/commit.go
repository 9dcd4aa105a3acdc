package franz

import (
	"cmp"
	"context"
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/internal/checkpoint"
)

// pendingCommit is the position of a partition in a commit.
type pendingCommit struct {
	mark
	drained bool
}

// commitOffsets commits those of ps that have advanced or are drained.
func commitOffsets(ctx context.Context, client *kgo.Client, keeper *checkpoint.Keeper, ps []*partition) error {
	due := map[partitionID]*partition{}
	offsets := map[string]map[int32]kgo.EpochOffset{}
	marks := map[*partition]pendingCommit{}
	names := map[string]string{} // by topic ID, because newer responses have no names
	for _, p := range ps {
		drained := p.drained() // read first, so that it cannot apply to an earlier offset
		if m, pending := p.window.pendingCommit(); pending || drained {
			if offsets[p.topic] == nil {
				offsets[p.topic] = map[int32]kgo.EpochOffset{}
			}
			due[p.partitionID] = p
			marks[p] = pendingCommit{m, drained}
			offsets[p.topic][p.number] = m.offset
			names[p.start.topicID] = p.topic
		}
	}
	if len(due) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	metadata, err := saveCheckpoints(ctx, keeper, marks)
	if err != nil {
		return err
	}
	ctx = kgo.PreCommitFnContext(ctx, func(req *kmsg.OffsetCommitRequest) error {
		for _, t := range req.Topics {
			for i, p := range t.Partitions {
				t.Partitions[i].Metadata = new(metadata[partitionID{t.Topic, p.Partition}].encode())
			}
		}
		return nil
	})
	client.CommitOffsetsSync(ctx, offsets, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failed error) {
		err = failed
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			topic := cmp.Or(t.Topic, names[formatTopicID(t.TopicID)])
			for _, result := range t.Partitions {
				err = cmp.Or(err, kerr.ErrorForCode(result.ErrorCode))
				if p := due[partitionID{topic, result.Partition}]; p != nil && result.ErrorCode == 0 {
					p.window.markCommitted(marks[p].mark)
				}
			}
		}
	})
	return err
}

// commitMetadata is stored with each offset. Its format is that of package kafka, and never changes.
type commitMetadata struct {
	topicID    string // empty before Kafka 2.8
	partitions int    // count when the group first read the topic; 0 if unknown
	mark       string // with consumer.Config.Rewind; see package checkpoint
	drained    bool   // with a mark; see checkpoint.Assignment.Drained
}

const metadataPrefix = "ackafter"

func (m commitMetadata) encode() (text string) {
	if m.topicID != "" {
		text += " topic-id=" + m.topicID
	}
	if m.partitions > 0 {
		text += " partitions=" + strconv.Itoa(m.partitions)
	}
	if m.mark != "" {
		text += " checkpoint=" + m.mark
	}
	if m.drained {
		text += " drained"
	}
	if text == "" {
		return ""
	}
	return metadataPrefix + text
}

// parseCommitMetadata returns the zero value for the metadata of other clients.
func parseCommitMetadata(text string) (m commitMetadata) {
	words := strings.Fields(text)
	if len(words) == 0 || words[0] != metadataPrefix {
		return m
	}
	for _, word := range words[1:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "topic-id":
			m.topicID = value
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
	return m
}

func formatTopicID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}
