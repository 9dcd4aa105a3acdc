package kafkagroup

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

var clients = []string{"kafka", "franz"}

// The topic of a group with StartLast is recreated while no worker runs.
func TestReplacedTopic(t *testing.T) {
	t.Parallel()
	for _, client := range clients {
		for name, scenario := range map[string]func(*service){
			"has messages":           (*service).stopsUntilReset,
			"loses its first commit": (*service).continuesAfterLostCommit,
			"gets a new group":       (*service).startsNewGroupAtTheEnd,
		} {
			t.Run(client+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := startService(t, kafkatest.Brokers(t), serviceConfig{client: client, start: kafka.StartLast})
				s.requireExact()
				s.stop()
				s.recreateTopic()
				scenario(s)
			})
		}
	}
}

func (s *service) stopsUntilReset() {
	s.send(busy)
	s.run()
	s.requireStop()
	s.setAdvisedOption()
	s.run()
	s.requireExact()

	// Once the group has read the new topic, it continues at its checkpoint, as in any other topic.
	s.stop()
	s.deleteGroup()
	s.resetToOldest = false
	s.send(busy)
	s.run()
	s.requireExact()
}

// An empty partition starts without an error. Its checkpoint is stored first, and the commit can then fail.
func (s *service) continuesAfterLostCommit() {
	s.run()
	s.requireExact()
	s.stop()
	s.deleteGroup()
	s.send(busy)
	s.run()
	s.requireExact()
}

func (s *service) startsNewGroupAtTheEnd() {
	s.topic.Group += "-new"
	s.skipBacklog()
}

// skipBacklog starts the app, which must skip the events that are already in the topic.
func (s *service) skipBacklog() {
	before := len(s.sent)
	s.send(busy)
	s.skipped += len(s.sent) - before
	s.run()
	s.requireExact()
}

// A replacement is a way in which a topic gets another ID.
type replacement struct {
	name        string
	mirror      bool
	rebuild     bool
	sameCluster bool // by its ID
	copied      bool // the group's offsets
	replace     func(*service)
}

// Each source is exact, or stops with an error whose remedy makes it exact. A JVM starts slowly, so all
// services share each replacement.
func TestReplacedCluster(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	private, err := servers.StartKafka(t.Context(), t.TempDir(), servers.KafkaConfig{})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, private.Close()) })
	toMirror := func(s *service) { s.switchToMirror(kafkatest.Brokers(s.t)) }
	for _, r := range []replacement{
		{name: "recreated topic", sameCluster: true, replace: (*service).recreateTopic},
		{name: "mirror without offsets", mirror: true, replace: toMirror},
		{name: "mirror with offsets", mirror: true, copied: true, replace: toMirror},
		{name: "rebuilt with its ID", rebuild: true, sameCluster: true, replace: (*service).createTopicAgain},
		{name: "rebuilt with a new ID", rebuild: true, replace: (*service).createTopicAgain},
	} {
		t.Run(r.name, func(t *testing.T) { r.test(t, private) })
	}
}

func (r replacement) test(t *testing.T, server *servers.Kafka) {
	var running, restarted []*service
	for _, client := range clients {
		for _, start := range []kafka.Start{kafka.StartFirst, kafka.StartLast} {
			config := serviceConfig{client: client, start: start}
			running = append(running, startService(t, server.Brokers(), config))
			restarted = append(restarted, startService(t, server.Brokers(), config))
		}
	}
	all := slices.Concat(running, restarted)
	for _, s := range all {
		s.requireExact()
		s.send(busy)
		s.requireExact()
	}
	for _, s := range restarted {
		s.stop()
	}
	for _, s := range running {
		s.network.Kill() // so that producers reach the new topic first
	}
	if r.rebuild {
		require.NoError(t, server.Rebuild(t.Context(), !r.sameCluster))
	}
	for _, s := range all {
		original := s.topic
		r.replace(s)
		if r.copied { // like MirrorMaker 2: late, with the metadata, and not for an empty partition
			offset, metadata := original.CommittedAs(busy)
			s.topic.CommitAs(busy, offset-2, metadata)
		}
		s.send(busy, quiet)
		s.network.Revive()
	}
	for _, s := range restarted {
		s.run()
	}
	for _, s := range all {
		sawRecreation := r.sameCluster && slices.Contains(running, s)
		if r.copied || (s.start == kafka.StartLast && !sawRecreation) {
			s.requireStop()
			r.followRemedy(s)
			s.run()
		}
		s.send(busy, quiet)
		s.requireExact()
		s.stop()
	}
}

func (r replacement) followRemedy(s *service) {
	s.t.Log(s.result)
	if r.mirror {
		s.runAdvisedCommand()
	} else {
		s.setAdvisedOption()
	}
}

func (s *service) setAdvisedOption() {
	require.Regexp(s.t, `recreated or the cluster rebuilt, set (Config.OutOfRange to OutOfRangeFirst|kgo.ConsumeResetOffset)`, s.result.Error())
	s.resetToOldest = true
}

func (s *service) runAdvisedCommand() {
	_, line, found := strings.Cut(s.result.Error(), "`kafka-consumer-groups ")
	require.True(s.t, found, s.result)
	line, _, _ = strings.Cut(line, "`")
	handled := s.sent[s.skipped+1].Time.UTC().Format("2006-01-02T15:04:05")
	line = strings.NewReplacer("YYYY-MM-DDThh:mm:ss", handled, `"`, "").Replace(line)
	tool, err := servers.KafkaConsumerGroups(s.t.Context(), strings.Fields(line)...)
	servers.Require(s.t, err)
	output, err := tool.CombinedOutput()
	s.t.Logf("%s", output)
	require.NoError(s.t, err)
}

func (s *service) recreateTopic() {
	s.topic.Delete()
	poll.Until(s.t, "the topic's offsets are deleted", func() bool { return s.topic.Committed(busy) < 0 })
	s.createTopicAgain()
}

func (s *service) createTopicAgain() { s.createTopicIn(s.topic.Brokers) }

func (s *service) createTopicIn(brokers []string) {
	topic := kafkatest.New(s.t, brokers, 1)
	topic.Delete()
	topic.Name = s.topic.Name
	topic.Group = s.topic.Group
	topic.Create(servicePartitions)
	s.moveTo(topic)
}

func (s *service) switchToMirror(brokers []string) {
	s.createTopicIn(brokers)
	s.write(busy, s.sent)
}
