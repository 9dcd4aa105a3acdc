package nats

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/consumer"
)

// maxSubjectBytes leaves room for the reply subject in the server's default max_control_line of
// 4,096 bytes. The server closes a connection that exceeds it.
const maxSubjectBytes = 3900

// encode converts an event. It rejects what the client would alter, or the server would misread.
func encode(m *consumer.Message, subject string) (*natsgo.Msg, error) {
	if err := checkSubject(subject); err != nil {
		return nil, fmt.Errorf("nats: %.80q is not a subject for events: %w", subject, err)
	}
	h := natsgo.Header{}
	for _, header := range m.Headers {
		if !describesDelivery(header.Key) {
			h.Add(header.Key, string(header.Value))
		}
	}
	h.Set(jetstream.MsgIDHeader, m.ID)
	h.Set(headerID, m.ID)
	if m.Type != "" {
		h.Set(headerType, m.Type)
	}
	switch key := string(m.Key); {
	case !isHeaderValue(key):
		h.Set(headerKey, hex.EncodeToString(m.Key))
		h.Set(headerKeyEncoding, "hex")
	case key != "":
		h.Set(headerKey, key)
	}
	// A republished message keeps its earlier time.
	earlier, err := time.Parse(time.RFC3339Nano, h.Get(consumer.HeaderTime))
	if !m.Time.IsZero() && (err != nil || earlier.After(m.Time)) {
		h.Set(consumer.HeaderTime, m.Time.UTC().Format(time.RFC3339Nano))
	}
	for name, values := range h {
		for _, value := range values {
			if !isHeaderValue(value) {
				return nil, fmt.Errorf("nats: the header %.80q has a line break, or begins or ends with white space: encode its value", name)
			}
		}
	}
	return &natsgo.Msg{Subject: subject, Header: h, Data: m.Body}, nil
}

// describesDelivery reports whether a header, which a handler may have forwarded, applies only to the
// message that it came with.
func describesDelivery(name string) bool {
	switch name {
	case headerKey, headerKeyEncoding, headerPin:
		return true
	}
	return strings.HasPrefix(name, "Nats-Expected-") || strings.HasPrefix(name, "Nats-Batch-")
}

func isHeaderValue(value string) bool {
	return !strings.ContainsAny(value, "\r\n") && value == strings.Trim(value, " \t")
}

func checkSubject(subject string) error {
	switch {
	case len(subject) > maxSubjectBytes:
		return fmt.Errorf("it has more than %d bytes", maxSubjectBytes)
	case strings.ContainsAny(subject, " \t\r\n\f\x00"):
		return errors.New("it contains white space")
	case strings.HasPrefix(subject, "$JS."), strings.HasPrefix(subject, "$SYS."):
		return errors.New("the server would take the event for a command")
	}
	for token := range strings.SplitSeq(subject, ".") {
		switch token {
		case "":
			return errors.New("a part between its dots is empty")
		case "*", ">":
			return errors.New("it contains a wildcard")
		}
	}
	return nil
}
