package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

type writeOptions struct {
	compression kafka.Compression
	alone       bool // the write must not share a batch
}

// write is one call of producer.send.
type write struct {
	writeOptions
	// ctx is the call's own. The goroutines that serve the call pass its values to Dial and SASL.
	ctx     context.Context
	records []wire.Record
	size    int
	result  chan error // capacity 1
}

// newWrite replaces the data of records with copies, because their batch can outlive a canceled call.
func newWrite(ctx context.Context, records []wire.Record, options writeOptions) *write {
	w := &write{writeOptions: options, ctx: ctx, records: records, result: make(chan error, 1)}
	for _, r := range records {
		w.size += recordSize(r)
	}
	buffer := make([]byte, 0, w.size)
	clone := func(data []byte) []byte {
		if data == nil {
			return nil // Kafka distinguishes null from empty
		}
		buffer = append(buffer, data...)
		return buffer[len(buffer)-len(data):]
	}
	for i := range records {
		r := &records[i]
		r.Key = clone(r.Key)
		r.Value = clone(r.Value)
		for j := range r.Headers {
			r.Headers[j].Value = clone(r.Headers[j].Value)
		}
	}
	return w
}

func (w *write) canceled() bool { return w.ctx.Err() != nil }

func (w *write) canJoin(first *write) bool {
	return !w.alone && w.writeOptions == first.writeOptions
}

// recordSize returns an upper bound of the encoded size of r.
func recordSize(r wire.Record) int {
	const recordOverhead, headerOverhead = 32, 8
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

// batch is the writes that a broker stores or rejects together.
type batch struct {
	// writes never changes, even if a call is canceled. The broker recognizes a resent batch only by its sequence numbers.
	writes  []*write
	records int
	size    int

	alone    bool          // it must not share a request
	failures int           // of its attempts
	spent    time.Duration // in requests
}

// abandoned reports whether no call waits for b.
func (b *batch) abandoned() bool {
	return !slices.ContainsFunc(b.writes, func(w *write) bool { return !w.canceled() })
}

func (b *batch) encode(s wire.Sequence) ([]byte, error) {
	records := slices.Clip(b.writes[0].records)
	for _, w := range b.writes[1:] {
		records = append(records, w.records...)
	}
	return wire.EncodeBatch(records, s, b.writes[0].compression)
}
