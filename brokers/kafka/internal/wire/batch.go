package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Sizes and byte positions in a record batch of format 2 (Kafka 0.11 and later).
const (
	batchPrefix = 12 // base offset and length
	magicAt     = 16
	crcFrom     = 21 // the checksum covers everything from here
	batchHeader = 61
)

// Bits of a batch's attributes.
const (
	attrCompression   = 0x07
	attrAppendTime    = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch iterates over one record batch. Compaction may have removed any or all of its records.
// The zero value is empty. A Batch is not safe for concurrent use.
type Batch struct {
	Base, Last  int64 // offset range, inclusive
	From        int64 // Next skips records below this offset
	LeaderEpoch int32
	Err         error // why the remaining records are unreadable

	attributes         int16
	firstTime, maxTime int64 // Unix milliseconds
	producer           int64
	remaining          int32
	data               []byte // remaining records, possibly compressed
	minOffset          int64  // lowest valid offset for the next record
}

// Record is a decoded record. Null keys and values are nil, empty ones are not.
type Record struct {
	Offset     int64
	Time       time.Time // zero if the record has none
	Key, Value []byte
	Headers    []Header
}

// Header is a record header.
type Header = kmsg.Header

// nextBatch splits the first batch off records and verifies its checksum. It returns nil for an
// incomplete batch, which is normal: the broker truncates a response at the size limit.
func nextBatch(records []byte) (b *Batch, rest []byte, err error) {
	size := firstBatchSize(records)
	if size == 0 {
		return nil, nil, nil
	}
	raw := records[:size]
	rest = records[size:]
	if len(raw) > magicAt && raw[magicAt] < 2 {
		return nil, nil, fmt.Errorf("it has message format %d: this package reads format 2, which Kafka writes since 0.11", raw[magicAt])
	}
	var h kmsg.RecordBatch
	if h.ReadFrom(raw) != nil {
		return nil, nil, errTruncated
	}
	if want, got := uint32(h.CRC), crc32.Checksum(raw[crcFrom:], castagnoli); want != got {
		return nil, nil, fmt.Errorf("its checksum is %08x and must be %08x: it was corrupted on the broker's disk or in transit", got, want)
	}
	return &Batch{
		Base:        h.FirstOffset,
		Last:        h.FirstOffset + int64(h.LastOffsetDelta),
		LeaderEpoch: h.PartitionLeaderEpoch,
		attributes:  h.Attributes,
		firstTime:   h.FirstTimestamp,
		maxTime:     h.MaxTimestamp,
		producer:    h.ProducerID,
		remaining:   h.NumRecords,
		data:        h.Records,
	}, rest, nil
}

// firstBatchSize returns the size of the first batch in records, or zero if it is incomplete.
func firstBatchSize(records []byte) int {
	if len(records) < batchPrefix {
		return 0
	}
	size := int64(binary.BigEndian.Uint32(records[8:])) + batchPrefix
	if size > int64(len(records)) {
		return 0
	}
	return int(size)
}

// Remaining returns the number of records that Next has not read.
func (b *Batch) Remaining() int { return int(b.remaining) }

// Size returns the bytes of the header and the remaining records.
func (b *Batch) Size() int { return batchHeader + len(b.data) }

// AppendTime reports whether the broker, not the producer, set the timestamps.
func (b *Batch) AppendTime() bool { return b.has(attrAppendTime) }

func (b *Batch) has(attribute int16) bool { return b.attributes&attribute != 0 }

// Next decodes the next record into r. It returns false at the end of the batch or when Err is
// set. Call Decompress first.
//
// Next reuses the array of r.Headers. All bytes are copied, so that a long-lived message does not
// keep the whole response in memory.
func (b *Batch) Next(r *Record) bool {
	for b.remaining > 0 && b.Err == nil {
		b.remaining--
		if err := b.decode(r); err != nil {
			b.Err = fmt.Errorf("the record at offset %d or after it, in the batch at offsets %d to %d: %w", max(b.minOffset, b.From), b.Base, b.Last, err)
		} else if r.Offset >= b.From {
			b.minOffset = r.Offset + 1
			return true
		}
	}
	return false
}

func (b *Batch) decode(r *Record) error {
	length, n := binary.Varint(b.data)
	if n <= 0 || length < 0 || length > int64(len(b.data)-n) {
		return errTruncated
	}
	size := n + int(length)
	raw := kmsg.Record{Headers: r.Headers}
	if raw.ReadFrom(bytes.Clone(b.data[:size])) != nil {
		return errTruncated
	}
	b.data = b.data[size:]
	r.Offset = b.Base + int64(raw.OffsetDelta)
	r.Time = b.timestamp(raw.TimestampDelta64)
	r.Key = raw.Key
	r.Value = raw.Value
	r.Headers = raw.Headers
	switch {
	case r.Offset > b.Last:
		return fmt.Errorf("its offset %d is beyond the last of its batch", r.Offset)
	case r.Offset >= b.From && r.Offset < b.minOffset:
		return fmt.Errorf("its offset %d is not above the one before", r.Offset)
	}
	return nil
}

func (b *Batch) timestamp(delta int64) time.Time {
	millis := b.firstTime + delta
	if b.AppendTime() {
		millis = b.maxTime
	}
	if millis < 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis)
}

// discardRecords empties the batch but keeps its offset range.
func (b *Batch) discardRecords() {
	b.remaining = 0
	b.data = nil
	b.attributes &^= attrCompression
}

// isAbortMarker reports whether a control batch aborts a transaction. It consumes the record.
func (b *Batch) isAbortMarker() bool {
	var r Record // its key is a 16-bit version and a 16-bit type, which is zero for an abort
	return b.Next(&r) && len(r.Key) >= 4 && binary.BigEndian.Uint16(r.Key[2:]) == 0
}
