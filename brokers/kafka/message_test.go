package kafka_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestCodecs(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	codecs := []kafkago.Compression{0, kafkago.Gzip, kafkago.Snappy, kafkago.Lz4, kafkago.Zstd}
	for _, codec := range codecs {
		topic.Write(0, codec,
			kafkago.Message{Value: []byte(codec.String())},
			kafkago.Message{Value: bytes.Repeat([]byte("x"), 100_000)})
	}
	w := kafkatest.Start(t, topic.Config())
	for _, codec := range codecs {
		w.Want(codec.String())
		if d := w.Next(); len(d.Body) != 100_000 {
			t.Errorf("%s: the body has %d bytes", codec, len(d.Body))
		}
	}
}

// A batch above MaxBatchBytes fails Run after the earlier messages are delivered.
func TestBatchBomb(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Send(0, "before")
	topic.Write(0, kafkago.Zstd, kafkago.Message{Value: make([]byte, 3<<20)})
	topic.Send(0, "after")
	config := topic.Config()
	config.MaxBatchBytes = 1 << 20
	w := kafkatest.Start(t, config)
	d := w.Next()
	d.Ack()
	err := w.Failed()
	if !errors.Is(err, kafka.ErrUnreadable) || errors.Is(err, consumer.ErrOutage) || string(d.Body) != "before" {
		t.Errorf("after %q: %v", d.Body, err)
	}
	wantText(t, err, topic.Name+"/0", "offset 1", "more than 1048576 decompressed (zstd)", "Config.MaxBatchBytes", "--reset-offsets")
	if at := topic.Committed(0); at != 1 {
		t.Errorf("committed is %d, want 1", at)
	}
	config.MaxBatchBytes = 4 << 20
	w = kafkatest.Start(t, config)
	w.Next().Ack()
	w.Want("after")
}

func TestRecordContent(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 2)
	at := time.UnixMilli(1_790_000_000_123)
	topic.Write(1, 0,
		kafkago.Message{Key: []byte("k"), Value: nil, Time: at},
		kafkago.Message{Key: []byte{}, Value: []byte{}, Headers: []kafkago.Header{
			{Key: "h", Value: []byte("one")}, {Key: "x", Value: []byte{}}, {Key: "h", Value: []byte("two")}, {Key: "n", Value: nil},
		}},
		kafkago.Message{Value: []byte("no key")})
	w := kafkatest.Start(t, topic.Config())
	tombstone, empty, last := w.Next(), w.Next(), w.Next()
	if tombstone.Body != nil || string(tombstone.Key) != "k" || !tombstone.Time.Equal(at) {
		t.Errorf("the tombstone is %+v", tombstone.Message)
	}
	if empty.Body == nil || len(empty.Body) != 0 || empty.Key == nil {
		t.Errorf("the empty message is %+v", empty.Message)
	}
	if h := fmt.Sprintf("%q", empty.Headers.Values("h")); h != `["one" "two"]` || len(empty.Headers) != 4 {
		t.Errorf("the headers are %q", empty.Headers)
	}
	if v, ok := empty.Headers.Lookup("n"); !ok || v != nil {
		t.Errorf("a null header is %v, %v", v, ok)
	}
	if last.Key != nil || last.ID != "" || last.Topic != topic.Name || last.Position != topic.Name+"/1@2" {
		t.Errorf("the last message is %+v", last.Message)
	}
	r, ok := last.Raw.(*kafka.Record)
	if !ok || r.Topic != topic.Name || r.Partition != 1 || r.Offset != 2 || r.AppendTime {
		t.Errorf("the record is %+v", last.Raw)
	}
}

func TestAppendTime(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	topic.Configure("message.timestamp.type", "LogAppendTime")
	before := time.Now().Add(-time.Second)
	w := kafkatest.Start(t, topic.Config())
	var d kafkatest.Delivery
	poll.Until(t, "the broker has taken the setting in", func() bool {
		topic.Write(0, 0, kafkago.Message{Value: []byte("m"), Time: time.UnixMilli(1000)})
		d = w.Next()
		return d.Raw.(*kafka.Record).AppendTime
	})
	if d.Time.Before(before) {
		t.Errorf("the time is %v (%+v), want the broker's", d.Time, d.Raw)
	}
}

// While the first message is unsettled, delivery continues up to MaxUncommitted.
func TestWindow(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	for i := range 30 {
		topic.Send(0, fmt.Sprint(i))
	}
	config := topic.Config()
	config.MaxUncommitted, config.FetchBytes = 5, 200
	w := kafkatest.Start(t, config)
	head := w.Next()
	for i := range 4 {
		w.Want(fmt.Sprint(i + 1))
	}
	// The window is full, so only settling the first message frees space.
	poll.Until(t, "the partition stands at the end of its window", func() bool {
		p := w.Source.Partitions()
		return len(p) == 1 && p[0].Position == 5 && p[0].Settled == 0 && p[0].HighWatermark == 30 && p[0].Lag == 30
	})
	head.Ack()
	for i := range 25 {
		w.Want(fmt.Sprint(i + 5))
	}
	poll.Until(t, "everything is committed", func() bool { return topic.Committed(0) == 30 })
	poll.Until(t, "the partition is healthy", func() bool {
		p := w.Source.Partitions()[0]
		return p.Lag == 0 && p.Committed == 30 && p.Reason == ""
	})
}

// NewMessage returns the same message as a source.
func TestNewMessageMatchesSource(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	m := kafkago.Message{
		Key: []byte("key"), Value: []byte("body"), Time: time.UnixMilli(1_700_000_000_123),
		Headers: []kafkago.Header{{Key: "h", Value: []byte("v")}},
	}
	topic.Write(0, 0, m)
	d := kafkatest.Start(t, topic.Config()).Next()
	m.Topic = topic.Name
	made := kafka.NewMessage(m)
	if _, err := consumer.PositionID(made); err != nil {
		t.Error(err)
	}
	if _, ok := made.Raw.(*kafka.Record); !ok {
		t.Errorf("Raw is a %T", made.Raw)
	}
	made.Raw, made.Redelivered = d.Raw, d.Redelivered
	if !reflect.DeepEqual(made, d.Message) {
		t.Errorf("made %+v, delivered %+v", made, d.Message)
	}
	d.Ack()
}

// Another producer's header must not override the type in a CloudEvent's body or from a middleware.
func TestOnlyOutboxEventsHaveAType(t *testing.T) {
	t.Parallel()
	id, typ := kafkago.Header{Key: kafka.HeaderID, Value: []byte("1")}, kafkago.Header{Key: kafka.HeaderType, Value: []byte("paid")}
	for want, headers := range map[string][]kafkago.Header{"": {typ}, "paid": {id, typ}} {
		if got := kafka.NewMessage(kafkago.Message{Headers: headers}).Type; got != want {
			t.Errorf("Type is %q with the headers %s, want %q", got, headers, want)
		}
	}
}
