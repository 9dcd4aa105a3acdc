package kafka

import (
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type testBatch struct {
	base       int64
	attributes int16
	records    []kmsg.Record
}

// data returns a batch with one record per value.
func data(base int64, values ...string) testBatch {
	b := testBatch{base: base}
	for i, v := range values {
		b.records = append(b.records, kmsg.Record{OffsetDelta: int32(i), Value: []byte(v)})
	}
	return b
}

func (b testBatch) encode() []byte {
	n := int32(len(b.records))
	batch := kmsg.RecordBatch{FirstOffset: b.base, Magic: 2, Attributes: b.attributes, LastOffsetDelta: max(n-1, b.records[n-1].OffsetDelta), NumRecords: n}
	for _, r := range b.records {
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		batch.Records = r.AppendTo(batch.Records)
	}
	raw := batch.AppendTo(nil)
	batch.Length, batch.CRC = int32(len(raw[12:])), int32(crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch.AppendTo(nil)
}
