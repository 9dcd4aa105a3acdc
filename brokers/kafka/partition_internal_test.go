package kafka

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ackafter/ackafter/brokers/internal/window"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/consumer"
)

// Corruption fails the stream only after the earlier messages are settled. Otherwise a restarting
// member would never finish them.
func TestCorruptionFailsAfterEarlierMessages(t *testing.T) {
	t.Parallel()
	flipped := data(1, "c", "d").encode()
	flipped[len(flipped)-2] ^= 1
	packed := data(1, "c", "d")
	packed.attributes = 1
	twice := data(0, "a", "b")
	twice.records[1].OffsetDelta = 0
	for _, c := range []struct {
		name    string
		records []byte
		want    string // in the error
	}{
		{"a batch", append(data(0, "a").encode(), flipped...), "the batch at offset 1: its checksum"},
		{"a compressed batch", append(data(0, "a").encode(), packed.encode()...), "the batch at offset 1: decompress it (gzip)"},
		{"a record", twice.encode(), "the record at offset 1 or after it, in the batch at offsets 0 to 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { testDamage(t, c.records, c.want) })
		})
	}
}

func testDamage(t *testing.T, records []byte, want string) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p, _ := testPartition(t, Config{})
	var failed error
	p.ended, p.fail = ctx.Done(), func(err error) {
		failed = err
		cancel()
	}
	p.begin(window.Position{Epoch: -1}, true)
	bs, next, decodeErr := (&wire.FetchResult{Records: records}).Batches(0)
	p.corruptOffset = 1 // it was fetched once before
	if _, err := p.enqueue(ctx, bs, next, decodeErr); err != nil && !errors.Is(err, errCorruptBatchQueued) {
		t.Fatal(err)
	}
	before, err := p.Next(ctx, 10)
	if err != nil || len(before) != 1 || string(before[0].Body) != "a" {
		t.Fatalf("before it come %v, %v", before, err)
	}
	var after []*consumer.Message
	done := make(chan struct{})
	go func() {
		defer close(done)
		after, err = p.Next(t.Context(), 10)
	}()
	synctest.Wait()
	if failed != nil {
		t.Fatalf("what is before it is not settled: %v", failed)
	}
	if err := p.Ack(ctx, before...); err != nil {
		t.Fatal(err)
	}
	<-done
	if len(after) != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("after it come %v, %v", after, err)
	}
	if !errors.Is(failed, ErrUnreadable) || !strings.Contains(failed.Error(), "t/0") || !strings.Contains(failed.Error(), want) {
		t.Errorf("the error is %v, want %q in it", failed, want)
	}
	if o := p.pendingCommit(true); o.Offset != 1 {
		t.Errorf("%d would be committed, and the damage is at 1", o.Offset)
	}
}
