// Package amqpmock speaks just enough AMQP 0-9-1 for a publisher. It is for tests in simulated time, which does
// not advance while a goroutine reads from a socket. All other tests use a real broker.
//
// It imports only the standard library, because tools/score-release copies it.
package amqpmock

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// Response is what the broker does with one message. The zero value confirms it at once.
type Response struct {
	// Delay is the time until the confirmation.
	Delay time.Duration
	// Blocks makes the later messages of the connection wait for Delay too, as a quorum queue without a majority can.
	Blocks bool
	// Unroutable returns the message before the confirmation.
	Unroutable bool
	// Disconnects closes the connection after Delay, instead of confirming the message.
	Disconnects bool
}

// The frame types, and the class and method IDs, of AMQP 0-9-1.
const (
	methodFrame    = 1
	headerFrame    = 2
	heartbeatFrame = 8

	connectionStart = "\x00\x0a\x00\x0a"
	basicPublish    = "\x00\x3c\x00\x28"
	basicReturn     = "\x00\x3c\x00\x32"
	basicAck        = "\x00\x3c\x00\x50"

	emptyField = "\x00\x00\x00\x00" // a table or a long string
)

// maxQueued is how many messages the broker reads ahead on a blocked connection, like the buffers of a socket.
const maxQueued = 1024

// replies maps each method that has an immediate reply to that reply and its arguments.
var replies = map[string]string{
	"\x00\x0a\x00\x0b": "\x00\x0a\x00\x1e" + "\x00\x00" + "\x00\x02\x00\x00" + "\x00\x00", // connection.start-ok: tune
	"\x00\x0a\x00\x28": "\x00\x0a\x00\x29" + "\x00",                                       // connection.open
	"\x00\x0a\x00\x32": "\x00\x0a\x00\x33",                                                // connection.close
	"\x00\x14\x00\x0a": "\x00\x14\x00\x0b" + emptyField,                                   // channel.open
	"\x00\x14\x00\x28": "\x00\x14\x00\x29",                                                // channel.close
	"\x00\x55\x00\x0a": "\x00\x55\x00\x0b",                                                // confirm.select
}

// Serve is the broker's end of conn, which is usually a net.Pipe. It passes the body of each message to receive,
// in order. It returns when either end has closed the connection, and leaves no goroutine.
func Serve(conn net.Conn, receive func(body []byte) Response) {
	s := &session{conn: conn, receive: receive, messages: make(chan message, maxQueued), closed: make(chan struct{})}
	s.running.Go(s.respond)
	s.read()
	close(s.closed)
	close(s.messages)
	_ = conn.Close() // the client may have closed it
	s.running.Wait()
}

type session struct {
	conn     net.Conn
	receive  func(body []byte) Response
	messages chan message
	closed   chan struct{}
	running  sync.WaitGroup
}

type message struct {
	publish frame
	body    []byte
}

// read handles the client's frames until the connection is closed.
func (s *session) read() {
	if _, err := io.ReadFull(s.conn, make([]byte, len("AMQP0091"))); err != nil {
		return
	}
	frame{methodFrame, 0, connectionStart + "\x00\x09" + emptyField + "\x00\x00\x00\x05PLAIN" + "\x00\x00\x00\x05en_US"}.write(s.conn)
	for {
		f, err := readFrame(s.conn)
		switch {
		case err != nil:
			return
		case f.kind == heartbeatFrame:
			f.write(s.conn)
		case f.method() == basicPublish:
			body, err := readContent(s.conn)
			if err != nil {
				return
			}
			s.messages <- message{f, body}
		case replies[f.method()] != "":
			frame{methodFrame, f.channel, replies[f.method()]}.write(s.conn)
		}
	}
}

// respond handles the messages in order. It drops those that are still blocked when the connection is closed.
func (s *session) respond() {
	var tag uint64
	dropsRest := false
	for m := range s.messages {
		if dropsRest {
			continue
		}
		r := s.receive(m.body)
		if r.Disconnects {
			s.staysOpenFor(r.Delay)
			_ = s.conn.Close() // the client may have closed it
			dropsRest = true
			continue
		}
		if r.Unroutable {
			returnMessage(s.conn, m.publish)
		}
		tag++
		ack := frame{methodFrame, m.publish.channel, basicAck + string(binary.BigEndian.AppendUint64(nil, tag)) + "\x00"}
		s.running.Go(func() {
			if s.staysOpenFor(r.Delay) {
				ack.write(s.conn)
			}
		})
		if r.Blocks {
			dropsRest = !s.staysOpenFor(r.Delay)
		}
	}
}

// staysOpenFor waits for d, and returns false as soon as the connection is closed.
func (s *session) staysOpenFor(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.closed:
		return false
	}
}

// returnMessage responds to a basic.publish with a basic.return that has no properties and no body.
func returnMessage(w io.Writer, publish frame) {
	const noRoute, emptyContent = "\x01\x38\x00", "\x00\x3c\x00\x00" + emptyField + emptyField + "\x00\x00"
	exchangeAndKey := publish.payload[6 : len(publish.payload)-1]
	var frames bytes.Buffer // no confirmation may come between them
	frame{methodFrame, publish.channel, basicReturn + noRoute + exchangeAndKey}.write(&frames)
	frame{headerFrame, publish.channel, emptyContent}.write(&frames)
	_, _ = frames.WriteTo(w) // the client may have closed the connection
}

type frame struct {
	kind    byte
	channel uint16
	payload string
}

func (f frame) method() string { return f.payload[:4] }

func readFrame(r io.Reader) (frame, error) {
	header := make([]byte, 7)
	if _, err := io.ReadFull(r, header); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(header[3:])
	rest := make([]byte, size+1) // with the end marker
	_, err := io.ReadFull(r, rest)
	return frame{header[0], binary.BigEndian.Uint16(header[1:]), string(rest[:size])}, err
}

// readContent reads the frames that follow a basic.publish, and returns the body.
func readContent(r io.Reader) (body []byte, err error) {
	header, err := readFrame(r)
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint64([]byte(header.payload[4:12]))
	for uint64(len(body)) < size {
		part, err := readFrame(r)
		if err != nil {
			return nil, err
		}
		body = append(body, part.payload...)
	}
	return body, nil
}

func (f frame) write(w io.Writer) {
	header := binary.BigEndian.AppendUint16([]byte{f.kind}, f.channel)
	header = binary.BigEndian.AppendUint32(header, uint32(len(f.payload)))
	_, _ = w.Write(slices.Concat(header, []byte(f.payload), []byte{0xce})) // the client may have closed the connection
}
