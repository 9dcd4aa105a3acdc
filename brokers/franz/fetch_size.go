package franz

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// batchHeaderBytes is the part of a batch that kgo.FetchBatchMetrics does not count.
	batchHeaderBytes = 61
	// firstFetchBytes makes a broker return one batch, which shows how well the topic compresses.
	firstFetchBytes = 1
	// maxExpansion is how many times kgo.FetchMaxPartitionBytes a partition's response may decompress to.
	maxExpansion = 2
)

// fetchSize lowers the size of fetch responses for batches that compress well. Kafka limits the
// compressed size, and franz-go decompresses a whole response at once, so a fixed size would let
// memory grow with the compression ratio. It is a kgo.HookFetchBatchRead, and safe for concurrent use.
type fetchSize struct {
	total, perPartition int32 // the configured limits

	mu       sync.Mutex
	client   *kgo.Client
	current  int32 // per partition; zero until a batch has been read
	smallest int32 // the lowest size that a batch has asked for since the last raise, or zero
}

// OnNewClient implements kgo.HookNewClient.
func (f *fetchSize) OnNewClient(client *kgo.Client) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.client = client
}

// OnFetchBatchRead lowers the size at once, because the next request can precede the next poll.
func (f *fetchSize) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	if batch.NumRecords == 0 {
		return
	}
	ratio := float64(batch.UncompressedBytes+batchHeaderBytes) / float64(batch.CompressedBytes+batchHeaderBytes)
	configured := float64(f.perPartition)
	size := int32(max(min(maxExpansion*configured/ratio, configured), 1))

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.smallest == 0 || size < f.smallest {
		f.smallest = size
	}
	if f.current == 0 || size < f.current {
		f.set(size)
	}
}

// raise doubles the size, as far as the batches since the last call allow. It does nothing while a
// partition is paused, because that partition's backlog may be the one that compresses well.
func (f *fetchSize) raise() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.smallest > f.current && len(f.client.PauseFetchPartitions(nil)) == 0 { // nil pauses nothing more
		f.set(int32(min(2*int64(f.current), int64(f.smallest))))
	}
	f.smallest = 0
}

// set applies a size per partition. The caller holds f.mu.
func (f *fetchSize) set(size int32) {
	f.current = size
	f.client.UpdateFetchMaxBytes(f.total, size)
}
