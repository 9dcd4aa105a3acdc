package commitmeta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStart(t *testing.T) {
	t.Parallel()
	topic := Metadata{TopicID: "new", Partitions: 2}
	foreign := &Commit{Metadata: Metadata{TopicID: "old"}}
	for name, c := range map[string]struct {
		partition Partition
		want      Start
	}{
		"own offset":              {Partition{Commit: &Commit{Metadata: topic}, Recreated: true}, Committed},
		"an operator's offset":    {Partition{Commit: &Commit{}, StartLast: true, Replaced: true}, Committed},
		"copied offset":           {Partition{Commit: foreign}, ForeignOffset},
		"recreated while running": {Partition{Commit: foreign, StartLast: true, Recreated: true, Replaced: true}, Recreated},
		"new group":               {Partition{StartLast: true}, Configured},
		"added partition":         {Partition{Number: 2, StartLast: true}, Added},
		"added to a replacement":  {Partition{Number: 2, StartLast: true, Replaced: true}, Added},
		"replaced":                {Partition{StartLast: true, Replaced: true}, MissingOffset},
		"replaced and empty":      {Partition{StartLast: true, Replaced: true, Empty: true}, ReplacedEmpty},
		"replaced, default start": {Partition{Replaced: true}, Configured},
	} {
		c.partition.Metadata = topic
		require.Equal(t, c.want, c.partition.Start(), name)
	}
}

func TestRemedyAcceptsCopiedOffsetsWithoutAddingAny(t *testing.T) {
	t.Parallel()
	p := Partition{Broker: "kafka-1:9092", Group: "billing", Topic: "orders", Commit: &Commit{}}
	require.Contains(t, p.Remedy("the policy"), `--bootstrap-server kafka-1:9092 --group "billing" --all-topics --reset-offsets --to-current --execute`)
}
