package kafkatest

import (
	"errors"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Delete deletes the topic, and waits until the broker has heard of that. The answer is the
// controller's: a busy broker goes on taking records and commits for the old topic, even after
// another of its name was created.
func (c *Topic) Delete() {
	c.T.Helper()
	deleted, err := c.API.DeleteTopics(c.T.Context(), &kafkago.DeleteTopicsRequest{Topics: []string{c.Name}})
	if err == nil {
		err = deleted.Errors[c.Name]
	}
	if err != nil {
		c.T.Fatal(err)
	}
	c.awaitPartitions(0)
}

// awaitPartitions waits until the broker knows of n partitions; a topic that is gone has none.
func (c *Topic) awaitPartitions(n int) {
	c.T.Helper()
	poll.Until(c.T, "the broker knows of the change", func() bool {
		meta, err := c.API.Metadata(c.T.Context(), &kafkago.MetadataRequest{Topics: []string{c.Name}})
		return err == nil && len(meta.Topics[0].Partitions) == n
	})
}

// awaitLeaders waits until the partitions can be read. A broker lists them before it has made their logs.
func (c *Topic) awaitLeaders(partitions int) {
	c.T.Helper()
	for p := range partitions {
		poll.Until(c.T, "the partition has a leader", func() bool {
			res, err := c.API.ListOffsets(c.T.Context(), &kafkago.ListOffsetsRequest{
				Topics: map[string][]kafkago.OffsetRequest{c.Name: {kafkago.LastOffsetOf(p)}},
			})
			return err == nil && res.Topics[c.Name][0].Error == nil
		})
	}
}

// Remake deletes the topic, and makes another of the same name.
func (c *Topic) Remake(partitions int) {
	c.T.Helper()
	c.Delete()
	poll.Until(c.T, "the brokers have deleted the topic", func() bool { return c.TryCreate(partitions) })
}

// TryCreate creates the topic, and returns false if it still exists.
func (c *Topic) TryCreate(partitions int) bool {
	c.T.Helper()
	err := c.tryCreate(partitions)
	if err != nil && !errors.Is(err, kafkago.TopicAlreadyExists) {
		c.T.Fatal(err)
	}
	return err == nil
}

// CommitAs is Commit with metadata.
func (c *Topic) CommitAs(partition int, offset int64, metadata string) {
	c.T.Helper()
	res, err := c.API.OffsetCommit(c.T.Context(), &kafkago.OffsetCommitRequest{
		GroupID: c.Group, GenerationID: -1,
		Topics: map[string][]kafkago.OffsetCommit{c.Name: {{Partition: partition, Offset: offset, Metadata: metadata}}},
	})
	if err == nil {
		err = res.Topics[c.Name][0].Error
	}
	if err != nil {
		c.T.Fatal(err)
	}
}
