package rabbitmq

import (
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/consumer"
)

// Properties and headers are kept under these names when the broker would act on the
// original ones.
const (
	headerExpiration = "ackafter-expiration" // the property expiration: the dead letter would be dropped
	headerUserID     = "ackafter-user-id"    // the property user-id: the broker rejects another user's ID
	headerCC         = "ackafter-CC"         // the header CC: the broker would send copies to those queues again
	headerBCC        = "ackafter-BCC"        // likewise
)

// headerMessageID holds an ID that is too long for the message-id property.
const headerMessageID = "ackafter-message-id"

// The headers of RabbitMQ's own dead letters, for tools that read them. Existing ones are
// kept, as the broker does.
const (
	headerFirstDeathQueue    = "x-first-death-queue"
	headerFirstDeathReason   = "x-first-death-reason"
	headerFirstDeathExchange = "x-first-death-exchange"
	deathRejected            = "rejected" // RabbitMQ's reason for a message that a consumer rejected
)

// maxShortBytes is the limit of an AMQP short string, such as a property or a header name.
const maxShortBytes = 255

// deadLetterPublishing converts f as described at DeadLetter.Publish. Without the original
// delivery, headers become strings, or byte arrays if they are not valid UTF-8.
func deadLetterPublishing(f consumer.Failure) (amqp.Publishing, error) {
	m := f.Message
	var p amqp.Publishing
	if raw, ok := m.Raw.(*amqp.Delivery); ok {
		p = publishingFromDelivery(raw)
	} else {
		p = amqp.Publishing{Headers: amqp.Table{}, MessageId: shortStringOrEmpty(m.ID), Type: shortStringOrEmpty(m.Type), Timestamp: m.Time, Body: m.Body}
		for _, h := range m.Headers {
			if len(h.Key) > maxShortBytes {
				return p, fmt.Errorf("rabbitmq: %w: the header %.100q of the message has a name of %d bytes, and AMQP allows %d", consumer.ErrRefused, h.Key, len(h.Key), maxShortBytes)
			}
			switch before := p.Headers[h.Key].(type) {
			case nil:
				p.Headers[h.Key] = headerValue(h.Value)
			case []any:
				p.Headers[h.Key] = append(before, headerValue(h.Value))
			default: // Kafka allows several headers of one name, and a table does not
				p.Headers[h.Key] = []any{before, headerValue(h.Value)}
			}
		}
		if p.MessageId != m.ID {
			p.Headers[headerMessageID] = m.ID
		}
	}
	p.DeliveryMode = amqp.Persistent
	rename(p.Headers, "CC", headerCC)
	rename(p.Headers, "BCC", headerBCC)
	for _, h := range f.Headers() {
		p.Headers[h.Key] = headerValue(h.Value)
	}
	if queue := queueOf(m.Position); queue != "" {
		setDefault(p.Headers, headerFirstDeathQueue, queue)
		setDefault(p.Headers, headerFirstDeathReason, deathRejected)
	}
	if err := p.Headers.Validate(); err != nil {
		return p, fmt.Errorf("rabbitmq: %w: %w", consumer.ErrRefused, err)
	}
	return p, nil
}

func publishingFromDelivery(d *amqp.Delivery) amqp.Publishing {
	p := amqp.Publishing{
		Headers:         amqp.Table{},
		ContentType:     d.ContentType,
		ContentEncoding: d.ContentEncoding,
		Priority:        d.Priority,
		CorrelationId:   d.CorrelationId,
		ReplyTo:         d.ReplyTo,
		MessageId:       d.MessageId,
		Timestamp:       d.Timestamp,
		Type:            d.Type,
		AppId:           d.AppId,
		Body:            d.Body,
	}
	maps.Copy(p.Headers, d.Headers)
	if d.Expiration != "" {
		p.Headers[headerExpiration] = d.Expiration
	}
	if d.UserId != "" {
		p.Headers[headerUserID] = d.UserId
	}
	setDefault(p.Headers, headerFirstDeathExchange, d.Exchange)
	return p
}

// headerBytes returns an upper bound for the size of p's header frame. The broker closes the
// connection on an oversized frame, and the client may not receive the reason.
func headerBytes(p *amqp.Publishing) int {
	return 32 + fieldBytes([]any{p.Headers, p.ContentType, p.ContentEncoding, p.CorrelationId, p.ReplyTo, p.MessageId, p.Type, p.AppId, p.Expiration})
}

func fieldBytes(v any) (n int) {
	switch v := v.(type) {
	case string:
		n = len(v)
	case []byte:
		n = len(v)
	case []any:
		for _, value := range v {
			n += fieldBytes(value)
		}
	case amqp.Table:
		for key, value := range v {
			n += 1 + len(key) + fieldBytes(value)
		}
	}
	return n + 9 // the type, and a length or a number
}

func headerValue(v []byte) any {
	if utf8.Valid(v) {
		return string(v)
	}
	return v
}

func rename(t amqp.Table, from, to string) {
	if v, ok := t[from]; ok {
		t[to] = v
		delete(t, from)
	}
}

func setDefault(t amqp.Table, key, value string) {
	if _, ok := t[key]; !ok {
		t[key] = value
	}
}

// shortStringOrEmpty returns s, or "" if it is too long for a property.
func shortStringOrEmpty(s string) string {
	if len(s) > maxShortBytes {
		return ""
	}
	return s
}

// queueOf returns the queue in a Message.Position, or "" if another broker set the position.
func queueOf(position string) string {
	rest, ok := strings.CutPrefix(position, "queue ")
	if queue, _, found := strings.CutLast(rest, " #"); ok && found {
		return queue
	}
	return ""
}
