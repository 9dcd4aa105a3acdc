package kafka

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

func TestFetcherSharesOneLongPoll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const idle, backlog = 100, 100 // the number of idle partitions, and the ID of one with records
		sizes := make(chan int, 10_000)
		f := newFetcher(func(ctx context.Context, r wire.FetchRequest) ([]wire.FetchResult, error) {
			sizes <- len(r.Partitions)
			results := make([]wire.FetchResult, len(r.Partitions))
			for i, p := range r.Partitions {
				results[i] = wire.FetchResult{PreferredReplica: -1, DivergedAt: -1}
				if p.Partition == backlog {
					results[i].Records, r.MaxWait = []byte("records"), 0
				}
			}
			syncutil.Sleep(ctx, r.MaxWait)
			return results, nil
		}, time.Second)
		fetch := func(partition int) error {
			_, err := f.fetch(t.Context(), fetchTarget{}, &logEnd{}, func() bool { return false }, wire.FetchPartition{Partition: partition})
			return err
		}
		for p := range idle {
			go func() { _ = fetch(p) }()
		}
		time.Sleep(2500 * time.Millisecond)
		for len(sizes) > 0 {
			<-sizes
		}

		time.Sleep(10 * time.Second)
		require.Len(t, sizes, 10)
		require.Equal(t, idle, <-sizes)

		began := time.Now()
		for range 10 {
			require.NoError(t, fetch(backlog))
		}
		require.Zero(t, time.Since(began), "a partition with records must not wait for the long poll")
	})
}
