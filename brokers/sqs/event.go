package sqs

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/ackafter/ackafter/brokers/internal/attribute"
	"github.com/ackafter/ackafter/consumer"
)

// Limits of SQS.
const (
	maxMessageBytes = 1 << 20
	maxAttributes   = 10
	maxNameBytes    = 256
)

var (
	namePattern     = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)
	reservedPattern = regexp.MustCompile(`(?i)^(aws|amazon)\.`)
	groupPattern    = regexp.MustCompile(`^[!-~]{1,128}$`)
)

// event is a message that is ready to send.
type event struct {
	entry  types.SendMessageBatchRequestEntry
	size   int
	result *error // an element of the result of Publish
}

// encode rejects what SQS cannot carry. The SDK would replace invalid UTF-8 and send the message.
func encode(m *consumer.Message, useBase64 bool) (event, error) {
	if err := checkQueue("the topic", m.Topic); err != nil {
		return event{}, err
	}
	attributes, err := attribute.FromEvent(m, AttributeID, AttributeType)
	if err != nil {
		return event{}, fmt.Errorf("sqs: %w, but SQS allows one", err)
	}
	delete(attributes, attributeEncoding)
	var body string
	switch {
	case len(m.Body) > 0 && isText(m.Body):
		body = string(m.Body)
	case !useBase64:
		return event{}, errors.New("sqs: the body is empty or binary, but SQS carries only text; set PublisherConfig.Base64")
	case len(m.Body) == 0:
		body = "-"
		attributes[attributeEncoding] = encodingEmpty
	default:
		body = base64.StdEncoding.EncodeToString(m.Body)
		attributes[attributeEncoding] = encodingBase64
	}
	fitOptional(body, attributes)
	if len(attributes) > maxAttributes {
		return event{}, fmt.Errorf("sqs: the message needs %d attributes, but SQS allows %d; move headers into the body: %.300s",
			len(attributes), maxAttributes, fmt.Sprintf("%q", slices.Sorted(maps.Keys(attributes))))
	}
	e := event{size: size(body, attributes)}
	e.entry.MessageBody = &body
	e.entry.MessageAttributes = map[string]types.MessageAttributeValue{}
	for name, value := range attributes {
		a, err := encodeAttribute(name, []byte(value))
		if err != nil {
			return event{}, err
		}
		e.entry.MessageAttributes[name] = a
	}
	if e.size > maxMessageBytes {
		return event{}, fmt.Errorf("sqs: the message has %d bytes with its attributes, but SQS allows %d; send a reference to the data", e.size, maxMessageBytes)
	}
	if isFIFO(m.Topic) {
		// With the ID alone, SQS would silently drop a different event that reuses it.
		e.entry.MessageDeduplicationId = aws.String(digest([]byte(m.ID), []byte(m.Type), m.Key, m.Body))
		e.entry.MessageGroupId = aws.String(groupID(m))
	}
	return e, nil
}

// fitOptional removes optional context that would make SQS reject the message.
func fitOptional(body string, attributes map[string]string) {
	for _, name := range attribute.Optional() {
		if len(attributes[name]) == 0 {
			delete(attributes, name) // SQS allows no empty value
		}
	}
	attribute.Fit(attributes, func() bool { return len(attributes) <= maxAttributes && size(body, attributes) <= maxMessageBytes })
}

// size returns the size of a message as SQS counts it.
func size(body string, attributes map[string]string) int {
	n := len(body)
	for name, value := range attributes {
		n += len(name) + len("String") + len(value) // "Binary" has the same length
	}
	return n
}

func encodeAttribute(name string, value []byte) (a types.MessageAttributeValue, err error) {
	switch {
	case len(name) > maxNameBytes || !namePattern.MatchString(name) || reservedPattern.MatchString(name):
		err = fmt.Errorf(`sqs: the header name %.80q is invalid; use up to %d letters, digits, -, _ and inner dots, without the prefix "AWS." or "Amazon."`, name, maxNameBytes)
	case len(value) == 0:
		err = fmt.Errorf("sqs: the header %q is empty, which SQS does not allow", name)
	case isText(value):
		a.DataType = aws.String("String")
		a.StringValue = aws.String(string(value))
	default:
		a.DataType = aws.String("Binary")
		a.BinaryValue = value
	}
	return a, err
}

// isText reports whether b has only the characters of XML 1.0.
func isText(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool {
		return (r < ' ' && r != '\t' && r != '\n' && r != '\r') || r == 0xFFFE || r == 0xFFFF
	})
}

// groupID must never change for a key, or its events could be reordered during an upgrade.
func groupID(m *consumer.Message) string {
	switch {
	case len(m.Key) == 0:
		return digest([]byte(m.ID))
	case groupPattern.Match(m.Key):
		return string(m.Key)
	}
	return digest(m.Key)
}

func digest(parts ...[]byte) string {
	h := sha256.New()
	for _, part := range parts {
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write(part)
	}
	return hex.EncodeToString(h.Sum(nil))
}
