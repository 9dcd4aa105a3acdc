package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

func newTopic(t *testing.T, partitions int) *kafkatest.Topic {
	return kafkatest.New(t, kafkatest.Brokers(t), partitions)
}

// offsetFindings returns a line for each finding about the offsets of the topic's group.
func offsetFindings(t *testing.T, topic *kafkatest.Topic) (text string) {
	c := checker{Deployment: Deployment{Kafka: Kafka{Brokers: topic.Brokers, Group: topic.Group}}}
	c.run(t.Context(), "offsets", func(ctx context.Context) error { return c.offsets(ctx, topic.Name) })
	for _, f := range c.findings {
		text += fmt.Sprintf("%s %s\n", f.Level, f.Text)
	}
	return text
}

func startAtEnd(t *testing.T, topic *kafkatest.Topic) *kafkatest.Worker {
	config := topic.Config()
	config.Start = kafka.StartLast
	return kafkatest.Start(t, config)
}

func TestOffsetIsMissing(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, 3)
	topic.Send(0, "applied")
	topic.Commit(0, 1)
	topic.Send(1, "history 1")
	require.Regexp(t, "^problem .*no offset in 1 of 3 partitions.* --topic "+topic.Name+":1\n$", offsetFindings(t, topic))

	startAtEnd(t, topic).Want("history 1")
}

func TestOffsetOfAnEmptyPartitionIsNotNeeded(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, 3) // partition 2 has never had a record
	topic.Send(0, "unread")
	topic.Commit(0, 0)
	topic.Send(1, "deleted")
	topic.DeleteBefore(1, 1)
	require.Regexp(t, "^ok [^\n]*\n$", offsetFindings(t, topic))

	startAtEnd(t, topic).Want("unread")
}

// Kafka also forgets a group whose offsets have expired.
func TestOffsetsOfAnUnknownGroup(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, 2)
	require.Regexp(t, "^note .*no offset in any topic.*--group.*\n$", offsetFindings(t, topic))
	topic.Send(1, "history")
	require.Regexp(t, "^problem .*no offset in any topic.*--group.*expired.*\n$", offsetFindings(t, topic))

	kafkatest.Start(t, topic.Config()).Want("history")
}

// kafka-consumer-groups --describe omits a partition without an offset once the group has no member.
func TestOffsetsOfARunningAndAStoppedGroup(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, 2)
	topic.Send(0, "first")
	topic.Send(1, "first")
	old := kafkago.NewReader(kafkago.ReaderConfig{Brokers: topic.Brokers, GroupID: topic.Group, Topic: topic.Name, MaxWait: time.Second})
	defer old.Close()
	ctx, cancel := context.WithTimeout(t.Context(), kafkatest.Limit)
	defer cancel()
	handled, err := old.ReadMessage(ctx)
	require.NoError(t, err)
	want := fmt.Sprintf("^problem .*no offset in 1 of 2 partitions.*:%d\n$", 1-handled.Partition)
	require.Regexp(t, want, offsetFindings(t, topic))

	require.NoError(t, old.Close())
	require.Regexp(t, want, offsetFindings(t, topic))
	topic.Commit(1-handled.Partition, 1)
	require.Regexp(t, "^ok [^\n]*\n$", offsetFindings(t, topic))
}

func TestOffsetIsOutOfRange(t *testing.T) {
	t.Parallel()
	for want, offset := range map[string]int64{"has deleted records.*--to-earliest": 1, "beyond the end": 4} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			t.Parallel()
			topic := newTopic(t, 1)
			topic.Send(0, "a", "b", "c")
			topic.DeleteBefore(0, 2)
			for _, valid := range []int64{2, 3} {
				topic.Commit(0, valid)
				require.Regexp(t, "^ok [^\n]*\n$", offsetFindings(t, topic))
			}
			topic.Commit(0, offset)
			require.Regexp(t, "^problem .*"+want+".* --topic "+topic.Name+":0\n$", offsetFindings(t, topic))

			require.ErrorIs(t, startAtEnd(t, topic).Failed(), kafka.ErrOffsetOutOfRange)
		})
	}
}

func TestOffsetsAreJudgedForEachTopic(t *testing.T) {
	d, _ := deployment(t)
	read, unread := newTopic(t, 1), newTopic(t, 1)
	unread.Group = read.Group
	read.Send(0, "applied")
	read.Commit(0, 1)
	unread.Send(0, "history")
	d.Kafka = Kafka{Brokers: read.Brokers, Topics: []string{read.Name, unread.Name}}
	require.NotContains(t, report(t, d), " offsets ")

	d.Kafka.Group = read.Group
	text := report(t, d)
	require.Contains(t, text, "ok offsets "+read.Name+":")
	require.Regexp(t, "problem offsets "+unread.Name+": .*only in other topics.*skip it with StartLast", text)

	startAtEnd(t, unread)
	require.Eventually(t, func() bool { return unread.Committed(0) == 1 }, kafkatest.Limit, 50*time.Millisecond)
}

func TestOffsetsOf200Partitions(t *testing.T) {
	t.Parallel()
	topic := newTopic(t, 200)
	var missing []string
	for id := range 200 {
		topic.Send(id, "history")
		if id%50 == 3 {
			topic.Commit(id, 1)
			continue
		}
		missing = append(missing, fmt.Sprint(id))
	}
	advice, list, _ := strings.Cut(offsetFindings(t, topic), " --topic ")
	require.Regexp(t, "^problem .*no offset in 196 of 200 partitions.*set their offsets.*$", advice)
	require.Equal(t, topic.Name+":"+strings.Join(missing, ",")+"\n", list)
}

// The cluster's tests have a broker with ACLs.
func TestMissingACLIsNamed(t *testing.T) {
	t.Parallel()
	k := Kafka{Group: "billing"}
	require.ErrorContains(t, k.explain(kafkago.GroupAuthorizationFailed), `grant Describe on the group "billing"`)
	require.ErrorContains(t, k.explain(kafkago.TopicAuthorizationFailed), "on the topic")
}
