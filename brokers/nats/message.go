package nats

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/consumer"
)

const (
	headerID   = "message-id" // repeats Nats-Msg-Id, which Publisher must sometimes leave out
	headerType = "type"
	headerKey  = "ackafter-key"
	// headerKeyEncoding is "hex" if the key has bytes that a header cannot carry.
	headerKeyEncoding = "ackafter-key-encoding"
	// headerPin is added by the server to the deliveries of a pinned consumer.
	headerPin = "Nats-Pin-Id"
	// headerSize is added by the server when it leaves out a body.
	headerSize = "Nats-Msg-Size"
)

// newMessage converts a delivery. keyOf is Config.Key.
func newMessage(raw *natsgo.Msg, meta *natsgo.MsgMetadata, keyOf func(*consumer.Message) []byte) *consumer.Message {
	m := &consumer.Message{
		ID:          cmp.Or(raw.Header.Get(jetstream.MsgIDHeader), raw.Header.Get(headerID)),
		Type:        raw.Header.Get(headerType),
		Topic:       raw.Subject,
		Key:         decodeKey(raw.Header),
		Body:        raw.Data,
		Time:        meta.Timestamp,
		Position:    position(meta),
		Redelivered: meta.NumDelivered > 1,
		Attempt:     1,
	}
	if m.Body == nil {
		m.Body = []byte{}
	}
	for _, name := range slices.Sorted(maps.Keys(raw.Header)) {
		if name == headerPin {
			continue
		}
		for _, value := range raw.Header[name] {
			m.Headers = append(m.Headers, consumer.Header{Key: name, Value: []byte(value)})
		}
	}
	if keyOf != nil {
		applyKey(m, keyOf)
	}
	return m
}

// position is also the result of consumer.PositionID, so its format is stored data. A recreated stream
// repeats sequence numbers, but not the nanosecond at which it stored each message.
func position(meta *natsgo.MsgMetadata) string {
	return fmt.Sprintf("%s~%d@%d", meta.Stream, meta.Timestamp.UnixNano(), meta.Sequence.Stream)
}

func decodeKey(h natsgo.Header) []byte {
	text := h.Get(headerKey)
	if text == "" {
		return nil
	}
	if h.Get(headerKeyEncoding) == "hex" {
		if key, err := hex.DecodeString(text); err == nil {
			return key
		}
	}
	return []byte(text)
}

func applyKey(m *consumer.Message, keyOf func(*consumer.Message) []byte) {
	defer func() {
		if value := recover(); value != nil {
			m.Err = fmt.Errorf("nats: Config.Key panicked: %v", value)
		}
	}()
	m.Key = keyOf(m)
}
