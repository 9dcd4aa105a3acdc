package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/segmentio/kafka-go/compress"
)

// Decompress decompresses the records, if necessary. It fails if they exceed limit bytes.
func (b *Batch) Decompress(limit int) error {
	code := compress.Compression(b.attributes & attrCompression)
	if code == compress.None {
		return nil
	}
	codec := code.Codec()
	if codec == nil {
		return fmt.Errorf("it is compressed by the unknown codec %d", code)
	}
	plain, err := decompress(codec, b.data, limit)
	switch {
	case errors.Is(err, errTooLarge):
		return fmt.Errorf("it has %d bytes, and more than %d decompressed (%s): raise Config.MaxBatchBytes", len(b.data), limit, codec.Name())
	case err != nil:
		return fmt.Errorf("decompress it (%s): %w", codec.Name(), err)
	}
	if cap(plain) > len(plain)+len(plain)/4 { // each message keeps the whole array alive
		plain = bytes.Clone(plain)
	}
	b.data = plain
	b.attributes &^= attrCompression
	return nil
}

var errTooLarge = errors.New("it is beyond the limit")

func decompress(codec compress.Codec, data []byte, limit int) ([]byte, error) {
	if codec.Code() == int8(compress.Snappy) {
		if err := checkSnappy(data, limit); err != nil {
			return nil, err
		}
	}
	plain, size, err := readStart(codec, data, limit)
	switch {
	case err != nil:
		return nil, err
	case size > int64(limit):
		return nil, errTooLarge
	case size == int64(len(plain)):
		return plain, nil
	}
	reader := codec.NewReader(bytes.NewReader(data))
	plain = make([]byte, size)
	_, err = io.ReadFull(reader, plain)
	return plain, errors.Join(err, reader.Close())
}

// onePassBytes is the size up to which a batch is decompressed into a growing buffer, which allocates several times
// its content. A larger batch is measured first, so that rejecting it takes little memory. The margin
// keeps a bytes.Buffer from doubling once more.
const onePassBytes = 8<<20 - 2*bytes.MinRead

// readStart returns the first onePassBytes of the decompressed data, and its whole size. It stops counting above limit.
func readStart(codec compress.Codec, data []byte, limit int) (start []byte, size int64, err error) {
	reader := codec.NewReader(bytes.NewReader(data))
	limited := io.LimitReader(reader, int64(limit)+1)
	var buffer bytes.Buffer
	size, err = buffer.ReadFrom(io.LimitReader(limited, onePassBytes))
	if err == nil && size == onePassBytes {
		var rest int64
		rest, err = io.Copy(io.Discard, limited)
		size += rest
	}
	return buffer.Bytes(), size, errors.Join(err, reader.Close())
}

// checkSnappy checks the decompressed size that data declares. The codec trusts that size, and
// would allocate gigabytes for a few corrupt bytes.
//
// Java clients write a header and length-prefixed blocks; other clients write a single block. Each
// block begins with its decompressed size.
func checkSnappy(data []byte, limit int) error {
	const headerSize = 16
	framed := bytes.HasPrefix(data, []byte("\x82SNAPPY\x00"))
	if framed {
		if len(data) < headerSize {
			return errTruncated
		}
		data = data[headerSize:]
	}
	for total := uint64(0); len(data) > 0; {
		size := len(data)
		if framed {
			if size < 4 || int64(binary.BigEndian.Uint32(data)) > int64(size-4) {
				return errTruncated
			}
			size = int(binary.BigEndian.Uint32(data))
			data = data[4:]
		}
		n, _ := binary.Uvarint(data[:size])
		total += min(n, math.MaxUint32)
		if total > uint64(limit) {
			return errTooLarge
		}
		data = data[size:]
	}
	return nil
}
