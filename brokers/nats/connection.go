package nats

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/ackafter/ackafter/brokers"
)

const (
	// requestTimeout limits each request to the server.
	requestTimeout = 5 * time.Second
	// watchInterval is how often a waiting request checks whether a response can still arrive.
	watchInterval = 100 * time.Millisecond
)

// connection is a client that may be reconnecting. It is safe for concurrent use.
//
// It polls the client's state, because the callbacks of an existing connection belong to its owner.
type connection struct {
	js    jetstream.JetStream
	nc    *natsgo.Conn
	owned bool
}

func (c *connection) close() {
	if c.owned {
		c.nc.Close()
	}
}

// generation changes with every reconnect.
func (c *connection) generation() uint64 { return c.nc.Stats().Reconnects }

// check returns an outage unless the client is connected, and has not reconnected since generation.
func (c *connection) check(generation uint64) error {
	if c.nc.IsConnected() && c.generation() == generation {
		return nil
	}
	if c.nc.IsClosed() && !c.owned {
		return brokers.Outage(errClosed, "%v", errClosed)
	}
	if cause := c.nc.LastError(); cause != nil {
		return brokers.Outage(cause, "nats: the connection to the server was lost: %v", cause)
	}
	return brokers.Outage(nil, "nats: the connection to the server was lost")
}

// apiSubject returns the subject of a JetStream request, such as "STREAM.NAMES".
func (c *connection) apiSubject(request string) string {
	switch options := c.js.Options(); {
	case options.Domain != "":
		return "$JS." + options.Domain + ".API." + request
	case options.APIPrefix != "":
		return strings.TrimSuffix(options.APIPrefix, ".") + "." + request
	}
	return jetstream.DefaultAPIPrefix + request
}

// watch detects that a request will get no response. The server reports a denied permission only
// to the connection as a whole, so the request itself would time out.
type watch struct {
	conn       *connection
	subject    string // the beginning of the request's subject
	inbox      string // the subscription for its response
	generation uint64
	earlier    error // the connection's last error before the request
}

func (c *connection) watch(subject, inbox string) watch {
	return watch{
		conn:       c,
		subject:    subject,
		inbox:      inbox,
		generation: c.generation(),
		earlier:    c.nc.LastError(),
	}
}

// err returns an outage or errDenied, or nil if the response may still arrive.
func (w watch) err() error {
	if err := w.conn.check(w.generation); err != nil {
		return err
	}
	last := w.conn.nc.LastError()
	switch {
	case last != w.earlier && deniesPublish(last, w.subject):
		return fmt.Errorf("nats: %w: allow the user to publish to this subject: %w", errDenied, last)
	case errors.Is(last, natsgo.ErrPermissionViolation) && strings.Contains(last.Error(), w.inbox): // reported only once
		return fmt.Errorf("nats: %w: allow the user to subscribe to its inboxes, by default _INBOX.>: %w", errDenied, last)
	}
	return nil
}

// deniesPublish reports whether err is the server's rejection of a subject that begins with prefix.
func deniesPublish(err error, prefix string) bool {
	return errors.Is(err, natsgo.ErrPermissionViolation) && strings.Contains(err.Error(), `Publish to "`+prefix)
}

// request calls send, which makes a request to a subject that begins with subject. It interrupts
// send after requestTimeout, a lost connection or a denied permission.
func (c *connection) request(ctx context.Context, subject string, send func(context.Context) error) error {
	reply := c.nc.NewRespInbox()
	w := c.watch(subject, reply[:strings.LastIndexByte(reply, '.')])
	if err := c.check(w.generation); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- send(ctx) }()
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-result:
			if lost := c.check(w.generation); err != nil && lost != nil {
				return lost
			}
			return err
		case <-ticker.C:
			if err := w.err(); err != nil {
				cancel()
				if <-result == nil {
					return nil
				}
				return err
			}
		}
	}
}

// stream requests a handle for a stream, with its current settings.
func (c *connection) stream(ctx context.Context, name string) (stream jetstream.Stream, err error) {
	err = c.request(ctx, c.apiSubject("STREAM.INFO."+name), func(ctx context.Context) (err error) {
		stream, err = c.js.Stream(ctx, name)
		return err
	})
	return stream, err
}

// streamName requests the name of the stream that stores a subject.
func (c *connection) streamName(ctx context.Context, subject string) (name string, err error) {
	err = c.request(ctx, c.apiSubject("STREAM.NAMES"), func(ctx context.Context) (err error) {
		name, err = c.js.StreamNameBySubject(ctx, subject)
		return err
	})
	return name, err
}

// streamSubjects requests the name and all subjects of the stream that stores a subject.
func (c *connection) streamSubjects(ctx context.Context, subject string) (name string, patterns []string, err error) {
	name, err = c.streamName(ctx, subject)
	if err != nil {
		return "", nil, err
	}
	stream, err := c.stream(ctx, name)
	if err != nil {
		return "", nil, err
	}
	return name, stream.CachedInfo().Config.Subjects, nil
}
