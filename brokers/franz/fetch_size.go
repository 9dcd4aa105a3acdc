package franz

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/readahead"
)

const (
	// batchHeaderBytes is the part of a batch that kgo.FetchBatchMetrics does not count.
	batchHeaderBytes = 61
	// recordOverhead is about the memory that a decoded record needs beyond its encoded form.
	recordOverhead = 200
	// firstFetchBytes makes a broker return one batch, which shows how well the topic compresses.
	firstFetchBytes = 1
	// inFlightBytes is the size to which the current responses of all brokers decode.
	inFlightBytes = 8 << 20
)

// responseBytes returns the size to which a partition's response should decode, given its share of the memory limit.
func responseBytes(share int) int { return min(share/2, maxBufferBytes/2) }

// fetchSize lowers the size of fetch responses to what the memory limit can hold. Kafka limits the
// compressed size, and franz-go decodes a whole response at once, so a fixed size would let
// memory grow with the compression ratio. It is a kgo.HookFetchBatchRead, and safe for concurrent use.
type fetchSize struct {
	memoryLimit *readahead.MemoryLimit

	mu                  sync.Mutex
	client              *kgo.Client
	brokers             map[int32]bool // that have returned a batch
	total, perPartition adaptiveSize
}

func newFetchSize(s *settings, memoryLimit *readahead.MemoryLimit) *fetchSize {
	return &fetchSize{
		memoryLimit:  memoryLimit,
		brokers:      map[int32]bool{},
		total:        adaptiveSize{configured: s.fetchBytes},
		perPartition: adaptiveSize{configured: s.partitionFetchBytes},
	}
}

// OnNewClient implements kgo.HookNewClient.
func (f *fetchSize) OnNewClient(client *kgo.Client) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.client = client
}

// OnFetchBatchRead lowers the sizes at once, because the next request can precede the next poll.
func (f *fetchSize) OnFetchBatchRead(broker kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	if batch.NumRecords == 0 {
		return
	}
	encoded := float64(batch.CompressedBytes + batchHeaderBytes)
	expansion := float64(batch.UncompressedBytes+batchHeaderBytes+batch.NumRecords*recordOverhead) / encoded
	// A broker exceeds the size for only one partition of a response, so the size should fit a batch.
	perPartition := max(float64(responseBytes(f.memoryLimit.Share()))/expansion, encoded*9/8)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.brokers[broker.NodeID] = true
	f.total.lower(float64(inFlightBytes/len(f.brokers)) / expansion)
	f.perPartition.lower(perPartition)
	f.client.UpdateFetchMaxBytes(f.total.current, f.perPartition.current)
}

// raise doubles the sizes, as far as the batches since the last call allow.
func (f *fetchSize) raise() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.total.current == 0 {
		return
	}
	f.total.raise()
	f.perPartition.raise()
	f.client.UpdateFetchMaxBytes(f.total.current, f.perPartition.current)
}

// adaptiveSize is a limit that falls at once, and rises gradually.
type adaptiveSize struct {
	configured int32 // the upper bound
	current    int32 // zero until a batch has been read
	smallest   int32 // the lowest size that a batch has asked for since the last raise, or zero
}

func (a *adaptiveSize) lower(to float64) {
	size := int32(max(min(to, float64(a.configured)), 1))
	if a.smallest == 0 || size < a.smallest {
		a.smallest = size
	}
	if a.current == 0 || size < a.current {
		a.current = size
	}
}

func (a *adaptiveSize) raise() {
	if a.smallest > a.current {
		a.current = int32(min(2*int64(a.current), int64(a.smallest)))
	}
	a.smallest = 0
}
