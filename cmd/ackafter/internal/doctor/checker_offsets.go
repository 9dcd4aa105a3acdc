package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	offsetsGuide = "docs/kafka-runbook.md#checking-the-offsets"
	startDecides = "workers would apply the whole history, or skip it with StartLast"
)

// offsets reports where workers would start in a topic if they took the group over from another client.
// The sources decide that in package commitmeta, for each topic separately.
func (c *checker) offsets(ctx context.Context, topic string) error {
	commits, logs, err := c.Kafka.readOffsets(ctx, topic)
	if err != nil {
		return fmt.Errorf("cannot read the group's offsets: %w", err)
	}
	p := classifyPartitions(commits[topic], logs)
	level := Problem
	if len(p.missing) == 0 {
		level = Note // the topic has no history yet
	}
	switch {
	case len(commits) == 0:
		c.addf(level, "the group %q has no offset in any topic, so %s: correct --group, or set the offsets if they have expired (%s)",
			c.Kafka.Group, startDecides, offsetsGuide)
	case len(commits[topic]) == 0:
		c.addf(level, "the group has offsets only in other topics, so %s: if the old program reads this topic, set its offsets (%s)",
			startDecides, offsetsGuide)
	default:
		c.reportPartitions(topic, p, len(logs))
	}
	return nil
}

// unusableOffsets lists the partitions in which a group cannot resume, in ascending order.
type unusableOffsets struct {
	missing []int // have records, but no offset
	deleted []int // have an offset before their first record
	beyond  []int // have an offset after their end
}

func classifyPartitions(commits map[int]int64, logs map[int]logRange) (p unusableOffsets) {
	for _, id := range slices.Sorted(maps.Keys(logs)) {
		log := logs[id]
		switch offset, committed := commits[id]; {
		case !committed && log.first < log.end:
			p.missing = append(p.missing, id)
		case committed && offset < log.first:
			p.deleted = append(p.deleted, id)
		case committed && offset > log.end:
			p.beyond = append(p.beyond, id)
		}
	}
	return p
}

// reportPartitions ends each finding with its partitions, so that a long list does not hide the remedy.
func (c *checker) reportPartitions(topic string, p unusableOffsets, total int) {
	if len(p.missing) > 0 {
		c.addf(Problem, "the group has no offset in %d of %d partitions, so workers would apply their whole history, even with StartLast: "+
			"unless they were just added, set their offsets (%s) with %s", len(p.missing), total, offsetsGuide, topicArgument(topic, p.missing))
	}
	if len(p.deleted) > 0 {
		c.addf(Problem, "Kafka has deleted records after the group's offset in %d of %d partitions, so workers would stop, unless OutOfRange is set: "+
			"if you can do without those records, reset the offsets with --to-earliest %s", len(p.deleted), total, topicArgument(topic, p.deleted))
	}
	if len(p.beyond) > 0 {
		c.addf(Problem, "the group's offset is beyond the end in %d of %d partitions, so workers would stop, or skip messages once the log has grown: "+
			"the topic was recreated or has lost messages, so set the offsets (%s) with %s", len(p.beyond), total, offsetsGuide, topicArgument(topic, p.beyond))
	}
	if len(p.missing)+len(p.deleted)+len(p.beyond) == 0 {
		c.addf(OK, "the group has a valid offset in each partition that has records")
	}
}

// topicArgument selects partitions for kafka-consumer-groups --reset-offsets, which accepts no ranges.
func topicArgument(topic string, partitions []int) string {
	numbers := make([]string, len(partitions))
	for i, id := range partitions {
		numbers[i] = strconv.Itoa(id)
	}
	return "--topic " + topic + ":" + strings.Join(numbers, ",")
}
