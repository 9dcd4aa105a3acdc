package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// correlationID is constant because a connection carries one request at a time.
	correlationID = 0x61636b
	// maxResponseBytes protects against a peer that is not a Kafka broker.
	maxResponseBytes = 1 << 30
	// tlsAlert is the first byte of a TLS alert.
	tlsAlert = 0x15
)

var (
	// ErrTLSRequired means that the peer responded to plain text with a TLS alert.
	ErrTLSRequired = errors.New("the response is a TLS alert")

	errNotKafka         = errors.New("the server does not speak Kafka's protocol: is it an HTTP server or a proxy?")
	errTruncated        = errors.New("the data is truncated")
	errPartitionMissing = errors.New("the response omits the partition")
)

// conn encodes requests and decodes responses on a connection to one broker.
type conn struct {
	rw       io.ReadWriter
	clientID string
	versions map[kmsg.Key]int16 // the broker's highest; nil until its first response
	// mutedUntil is when the broker reads the connection again, after it has throttled a Produce request.
	mutedUntil time.Time
}

// do sends req and decodes the response into resp.
func (c conn) do(req kmsg.Request, resp kmsg.Response) error {
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID))
	if _, err := c.rw.Write(formatter.AppendRequest(make([]byte, 0, 256), req, correlationID)); err != nil {
		return err
	}
	var size [4]byte
	if _, err := io.ReadFull(c.rw, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	switch {
	case c.versions == nil && size[0] == tlsAlert:
		return ErrTLSRequired
	case c.versions == nil && size[0] != 0: // the first response is short
		return errNotKafka
	case n > maxResponseBytes:
		return fmt.Errorf("the response has %d bytes", n)
	}
	frame := make([]byte, n)
	if _, err := io.ReadFull(c.rw, frame); err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	body, err := responseBody(frame, resp.IsFlexible())
	if err == nil {
		err = resp.ReadFrom(body)
	}
	if err != nil {
		return fmt.Errorf("cannot decode the %s response: %w", kmsg.NameForKey(req.Key()), err)
	}
	return nil
}

// responseBody strips the response header: the correlation ID and, in flexible versions (KIP-482),
// tagged fields.
func responseBody(frame []byte, flexible bool) ([]byte, error) {
	if len(frame) < 4 {
		return nil, errTruncated
	}
	if id := binary.BigEndian.Uint32(frame); id != correlationID {
		return nil, fmt.Errorf("it answers the request %d", id)
	}
	if !flexible {
		return frame[4:], nil
	}
	rest := bytes.NewBuffer(frame[4:])
	tags, err := binary.ReadUvarint(rest)
	if err != nil {
		return nil, errTruncated
	}
	for range tags {
		_, tagErr := binary.ReadUvarint(rest)
		size, err := binary.ReadUvarint(rest)
		if tagErr != nil || err != nil || size > uint64(rest.Len()) {
			return nil, errTruncated
		}
		rest.Next(int(size))
	}
	return rest.Bytes(), nil
}

// maxVersion returns the broker's highest version of a request, or -1 if it has none.
func (c conn) maxVersion(key kmsg.Key) int16 {
	if version, ok := c.versions[key]; ok {
		return version
	}
	return -1
}

// roundTrip sends one of kafka-go's requests.
func (c conn) roundTrip(req protocol.Message) (protocol.Message, error) {
	key := req.ApiKey()
	version := key.SelectVersion(0, c.maxVersion(kmsg.Key(key)))
	switch key {
	case protocol.JoinGroup:
		version = min(version, 4) // the first in which a member receives its ID before it waits
	case protocol.SyncGroup, protocol.Heartbeat, protocol.LeaveGroup:
		version = 0 // in some later versions, kafka-go reads the throttle time as the error code
	}
	return protocol.RoundTrip(c.rw, version, correlationID, c.clientID, req)
}
