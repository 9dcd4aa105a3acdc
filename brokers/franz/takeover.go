package franz

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
)

// checkTakeover calls commitmeta.Group.CheckTakeover, unless the user has chosen a time or an offset to start at.
// seed is one that responds.
func checkTakeover(ctx context.Context, seed string, s *settings) error {
	if !isLogEnd(s.start) {
		return nil
	}
	client, err := kgo.NewClient(s.with(kgo.WithContext(ctx), kgo.ConsumeTopics(), kgo.SeedBrokers(seed))...)
	if err != nil {
		return err
	}
	defer client.Close()
	group := commitmeta.Group{Broker: seed, Name: s.group, StartLast: s.start == kgo.NewOffset().AtEnd()}
	group.WithMessages = func(ctx context.Context, topic string, partitions []int) []int {
		return withMessages(ctx, client, s.isolation, topic, partitions)
	}
	group.Topics, err = loadTopics(ctx, client, s)
	if errors.Is(err, kerr.GroupIDNotFound) { // some servers report a new group in this way
		return nil
	} else if err != nil {
		return explain(err)
	}
	if err := group.CheckTakeover(ctx); err != nil {
		return fmt.Errorf("franz: %w", err)
	}
	return nil
}

// loadTopics returns the topics that the options select, unless the group has no offsets.
func loadTopics(ctx context.Context, client *kgo.Client, s *settings) (topics []commitmeta.Topic, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	commits, err := (&startResolver{settings: s}).loadCommits(ctx, client)
	if err != nil || len(commits) == 0 {
		return nil, err
	}
	req := kmsg.NewPtrMetadataRequest() // for patterns it names no topic, which selects all
	for _, name := range s.topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	partitions := map[string]int{}
	for _, t := range resp.Topics {
		if t.Topic != nil && !t.IsInternal && s.reads(*t.Topic) {
			partitions[*t.Topic] = len(t.Partitions)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(partitions)) {
		topics = append(topics, commitmeta.Topic{Name: name, Partitions: partitions[name], Commits: commits[name]})
	}
	return topics, nil
}

// withMessages implements commitmeta.Group.WithMessages.
func withMessages(ctx context.Context, client *kgo.Client, isolation int8, topic string, partitions []int) (found []int) {
	var ids []partitionID
	for _, p := range partitions {
		ids = append(ids, partitionID{topic, int32(p)})
	}
	bounds := listBounds(ctx, client, isolation, ids)
	for _, id := range ids {
		if log, known := bounds[id]; !known || log.First < log.End {
			found = append(found, int(id.number))
		}
	}
	return found
}
