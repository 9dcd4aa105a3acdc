package commitmeta

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/internal/brokerlink"
)

// Group is what a source knows about its group at startup.
type Group struct {
	Broker, Name string // for the command in the remedy
	Topics       []Topic
	StartLast    bool // a topic without any offset starts at its end
	// WithMessages returns those of the given partitions that have messages, or are offline.
	WithMessages func(ctx context.Context, topic string, partitions []int) []int
}

// Topic is one of the topics that a source reads.
type Topic struct {
	Name       string
	Partitions int
	Commits    map[int32]Commit
}

// CheckTakeover returns an error if a source is about to take a group over from another client, which has left no offset
// in a partition that has messages. That client may have skipped or applied them, or not have reached them yet. Once
// a source has committed in a topic, a partition without an offset is one that was added or empty, and is read whole.
func (g Group) CheckTakeover(ctx context.Context) error {
	var unmarked []Topic
	hasOffsets := false
	for _, t := range g.Topics {
		if !t.isMarked() {
			unmarked = append(unmarked, t)
			hasOffsets = hasOffsets || len(t.Commits) > 0
		}
	}
	if !hasOffsets {
		return nil
	}
	var unread []Topic
	isTakeover := false
	for _, t := range unmarked {
		read, err := brokerlink.HasRead(ctx, g.Name, t.Name) // a reset of the offsets, as in a mirror, erases their metadata
		if err != nil {
			return brokers.Outage(err, "read the checkpoints: %v", err)
		}
		if !read {
			unread = append(unread, t)
			isTakeover = isTakeover || len(t.Commits) > 0
		}
	}
	if !isTakeover {
		return nil
	}
	return g.checkOffsets(ctx, unread)
}

func (g Group) checkOffsets(ctx context.Context, topics []Topic) error {
	var flags []string
	for _, t := range topics {
		if len(t.Commits) == 0 && g.StartLast {
			continue
		}
		var numbers []string
		for _, p := range g.WithMessages(ctx, t.Name, t.withoutOffset()) {
			numbers = append(numbers, strconv.Itoa(p))
		}
		if len(numbers) > 0 {
			flags = append(flags, "--topic "+t.Name+":"+strings.Join(numbers, ","))
		}
	}
	if len(flags) == 0 {
		return nil
	}
	if err := ctx.Err(); err != nil { // every partition would look offline
		return brokers.Outage(err, "list the offsets: %v", err)
	}
	command := fmt.Sprintf("kafka-consumer-groups --bootstrap-server %s --group %q %s --reset-offsets --execute", g.Broker, g.Name, strings.Join(flags, " "))
	return errors.New("another client has left the group without an offset in some partitions, so their whole history would be applied: " +
		"stop the group's members, and run `" + command + "` with --to-datetime and a time at which that client was running, " +
		"or with --to-earliest if it has applied and skipped none of their messages")
}

// isMarked reports whether a source has committed in t.
func (t Topic) isMarked() bool {
	for _, c := range t.Commits {
		if c.Metadata != (Metadata{}) {
			return true
		}
	}
	return false
}

func (t Topic) withoutOffset() (partitions []int) {
	for p := range t.Partitions {
		if _, committed := t.Commits[int32(p)]; !committed {
			partitions = append(partitions, p)
		}
	}
	return partitions
}
