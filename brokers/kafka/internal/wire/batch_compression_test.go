package wire

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/segmentio/kafka-go/compress"
	"github.com/stretchr/testify/require"
)

var allCodecs = []compress.Compression{compress.Gzip, compress.Snappy, compress.Lz4, compress.Zstd}

// compressedBatch returns a batch whose data is size bytes of JSON, and that JSON.
func compressedBatch(t testing.TB, codec compress.Compression, size int) (Batch, []byte) {
	var lines []byte
	for i := range 500 {
		lines = fmt.Appendf(lines, `{"order": %d, "cents": %d, "currency": "EUR"}`, i*7919, i*i)
	}
	plain := bytes.Repeat(lines, size/len(lines)+1)[:size]
	var packed bytes.Buffer
	w := codec.Codec().NewWriter(&packed)
	_, err := w.Write(plain)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return Batch{attributes: int16(codec), data: packed.Bytes()}, plain
}

// It is not parallel, because it counts the allocations of the whole process.
func TestRejectingALargeBatchTakesLittleMemory(t *testing.T) {
	const limit = 64 << 20
	for _, codec := range allCodecs {
		b, _ := compressedBatch(t, codec, limit+1)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := b.Decompress(limit)
		runtime.ReadMemStats(&after)
		require.ErrorContains(t, err, "raise Config.MaxBatchBytes", codec)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(limit), codec)
	}
}

func TestBatchesAroundOnePassAreWhole(t *testing.T) {
	t.Parallel()
	for _, codec := range allCodecs {
		for _, size := range []int{onePassBytes, onePassBytes + 1} {
			b, plain := compressedBatch(t, codec, size)
			require.NoError(t, b.Decompress(size))
			require.True(t, bytes.Equal(plain, b.data), "%s, %d bytes", codec, size)
		}
	}
}

func BenchmarkDecompress(b *testing.B) {
	for _, codec := range allCodecs {
		for _, size := range []int{16 << 10, 1 << 20, 20 << 20} {
			batch, _ := compressedBatch(b, codec, size)
			b.Run(fmt.Sprint(codec, "/", size), func(b *testing.B) {
				for b.Loop() {
					fetched := batch
					require.NoError(b, fetched.Decompress(64<<20))
				}
			})
		}
	}
}
