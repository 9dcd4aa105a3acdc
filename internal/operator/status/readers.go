package status

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// This file finds others that take a subscriber's messages from its queue or group.

// steadyAfter is how long all workers must have kept their streams before a rebalance or a deployment counts as over. It
// exceeds grace, after which a worker that is still joining its group has a finding of its own.
const steadyAfter = 35 * time.Second

// unreadPartitions are those that have a checkpoint, but no running worker.
type unreadPartitions struct {
	count int
	names []string // nil if a heartbeat lists only some of its streams
}

// partitionsSQL selects the partitions that have been read. A topic that was recreated may have fewer partitions than
// before, so only its latest ID counts.
const partitionsSQL = `select subscriber_id, group_id, topic, partition from (
	select subscriber_id, group_id, topic, partition, topic_id = first_value(topic_id) over (
		partition by subscriber_id, group_id, topic order by greatest(saved_at, compared_at) desc nulls last) as is_current
	from {schema}.checkpoints where subscriber_id = any ($1::text[]) and series <> 0) c
where is_current order by topic, partition`

// partitions finds the partitions that the running workers should have, but do not.
func (r *reader) partitions(ctx context.Context) {
	names := r.namesOf(func(sub *Subscriber) bool { return slices.ContainsFunc(sub.alive(), Worker.readsKafka) })
	if len(names) == 0 || r.err != nil || !r.catalog.Allows(checkpointtable.ReadGrants) {
		return
	}
	checkpoints := map[string][]checkpoint.Partition{}
	var name string
	var p checkpoint.Partition
	r.each(ctx, partitionsSQL, []any{names}, []any{&name, &p.Group, &p.Topic, &p.Number}, func() {
		checkpoints[name] = append(checkpoints[name], p)
	})
	for name, partitions := range checkpoints {
		sub := r.subscriber(name)
		sub.unread = sub.unreadAmong(partitions)
	}
}

func (w Worker) readsKafka() bool { return w.kafkaGroup() != "" }

// kafkaGroup returns "" unless w reads Kafka.
func (w Worker) kafkaGroup() string {
	if len(w.Subscriptions) == 0 {
		return ""
	}
	return brokerlink.ParseSubscription(w.Subscriptions[0]).KafkaGroup
}

// omitsPartitions reports whether w has a partition whose lag it does not know.
func (w Worker) omitsPartitions() bool {
	if w.Lag == nil {
		return w.readsKafka() && w.StreamCount > 0
	}
	return w.Lag.Partial
}

// unreadAmong ignores the partitions of a group or topic that s no longer reads.
func (s *Subscriber) unreadAmong(partitions []checkpoint.Partition) (unread unreadPartitions) {
	groups := map[string]bool{}
	assigned := map[string]bool{}
	unlisted := 0
	for _, w := range s.alive() {
		groups[w.kafkaGroup()] = true
		unlisted += w.StreamCount - len(w.Streams)
		for _, stream := range w.Streams {
			name, _, _ := strings.Cut(stream, " ") // the rest names a shard
			assigned[name] = true
		}
	}
	topics := s.Topics()
	for _, p := range partitions {
		_, subscribed := slices.BinarySearch(topics, p.Topic)
		if groups[p.Group] && subscribed && !assigned[p.String()] {
			unread.names = append(unread.names, p.String())
		}
	}
	unread.count = len(unread.names)
	if unlisted > 0 {
		return unreadPartitions{count: max(unread.count-unlisted, 0)}
	}
	return unread
}

// otherReaders reports the signs of a program that reads the subscriber's source, but is none of its workers.
func (j *subscriberJudge) otherReaders() {
	if j.has(WorkerBlocked, SharedSource) || !j.isSteady() {
		return
	}
	var all, own int
	var mixed bool
	for _, w := range j.alive() {
		all = max(all, w.Consumers)
		own += w.OwnConsumers
		mixed = mixed || w.MixedGroup
	}
	if j.unread.count > 0 && !mixed {
		j.add(Critical, PartitionUnread, j.unread.String(),
			"Another member of the group may have them, such as a staging copy: `kafka-consumer-groups --describe --members` lists all members. "+
				"See docs/operating.md#another-program-reads-your-messages.")
	}
	if all > own {
		j.add(Warning, ForeignConsumer, fmt.Sprintf("the broker counts %d consumers, but the workers have %d, so another program may take messages", all, own),
			"`rabbitmqctl list_consumers` lists them. RabbitMQ 4 also counts those of a node that is down. "+
				"See docs/operating.md#another-program-reads-your-messages.")
	}
}

func (u unreadPartitions) String() string {
	text := "no worker reads " + counted(Count{N: int64(u.count)}, "partition that has a checkpoint", "partitions that have a checkpoint")
	if u.names != nil {
		text += ": " + plaintext.Short(strings.Join(u.names, ", "), 100)
	}
	return text
}

// isSteady reports whether no worker has recently started, ended or changed its streams. The broker keeps what a crashed
// worker had until its session expires, and a heartbeat does not say when that is.
func (j *subscriberJudge) isSteady() bool {
	return !slices.ContainsFunc(j.Workers, func(w Worker) bool {
		if w.Presence == Alive {
			return seconds(w.SteadySeconds) < steadyAfter
		}
		return w.hasCrashed(j.now) || j.now.Sub(w.SeenAt) < steadyAfter
	})
}

// sharedSource reports each other subscriber that reads the same queue or group.
func (j *subscriberJudge) sharedSource() {
	for _, other := range j.status.Subscribers {
		if shared := j.sharedWith(other); shared != "" {
			j.add(Critical, SharedSource, fmt.Sprintf("%q also reads the %s, so each misses the messages that the other gets", other.Name, shared),
				"If the consumer was renamed, restore its name. Otherwise each needs its own queue or group: "+
					"first see docs/messages.md#changing-a-setting-an-id-or-a-key.")
		}
	}
}

var processSuffix = regexp.MustCompile(brokerlink.ProcessSuffix)

// sharedWith returns a subscription that running workers of both subscribers have, or "". Subscribers of one process share none,
// because they are the shards of a consumer.Split, which divides the messages on purpose.
func (s *Subscriber) sharedWith(other *Subscriber) (shared string) {
	processes := map[string]bool{}
	subscriptions := map[string]bool{}
	for _, w := range s.alive() {
		processes[w.Process()] = true
		for _, subscription := range w.Subscriptions {
			subscriptions[processSuffix.ReplaceAllString(subscription, "")] = true
		}
	}
	for _, w := range other.alive() {
		if processes[w.Process()] {
			return ""
		}
		for _, subscription := range w.Subscriptions {
			if name := processSuffix.ReplaceAllString(subscription, ""); subscriptions[name] {
				shared = name
			}
		}
	}
	return shared
}
