package dispatch

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
	"github.com/ackafter/ackafter/internal/util/backoff"
)

// entry is an event in a batch.
type entry struct {
	consumer.Message
	seq      int64  // outbox.seq; zero for a retry
	failedID string // failed_messages.message_id of a retry
	ctid     string // location of the row in outbox or failed_messages
	attempts int    // earlier failed attempts
	lane     int64  // the ordering key; negative and unique for an event without a key
	target   brokers.Target
	due      time.Time // of a retry, or of the first retry of its lane

	targetErr  error // Targeter.Target has panicked
	alone      bool  // it must be the only event of its call
	blocked    bool  // an earlier event of its lane is being retried
	called     bool  // it was passed to the publisher
	hasWaited  bool  // it was held, or its topic was skipped
	keepsPlace bool  // if it gets no permit, its lane stays ahead of those that began to wait later
	postponed  bool  // it is a retry that got no call, and a later due time

	state   entryState
	failure *failure // set in the state failed

	removed *atomic.Bool // nil unless its call is detached; set when that call's result has removed the row
}

type entryState int

const (
	pending  entryState = iota // may be published in this batch
	deferred                   // waits for a later batch, at no cost of attempts
	inFlight                   // its lane is in a call of this or another dispatcher
	confirmed
	failed
)

// failure describes why an event is stored in failed_messages.
type failure struct {
	reason       consumer.Reason
	text         string
	attempts     int
	delaySeconds *float64 // until the next attempt; nil if none is scheduled
}

// collect scans each row into e and returns copies. first points to e's fields for the leading columns.
func (e *entry) collect(rows pgx.Rows, first ...any) (entries []*entry, err error) {
	var keys, values [][]byte
	_, err = pgx.ForEachRow(rows, append(first, &e.ID, &e.Topic, &e.Key, &e.Type, &e.Body, &keys, &values, &e.Time), func() error {
		c := *e
		c.Attempt = max(c.attempts, 0) + 1
		c.lane = c.computeLane()
		for i := range min(len(keys), len(values)) {
			c.Headers = append(c.Headers, consumer.Header{Key: string(keys[i]), Value: values[i]})
		}
		outboxrow.DecodeKey(&c.Message)
		entries = append(entries, &c)
		return nil
	})
	return entries, err
}

func (e *entry) computeLane() int64 {
	switch {
	case len(e.Key) > 0:
		return outboxrow.Lane(e.Topic, string(e.Key))
	case e.failedID != "":
		return -outboxrow.Lane("", e.failedID)
	}
	return -e.seq
}

// storedLane returns the value of failed_messages.event_lane.
func (e *entry) storedLane() *int64 {
	if len(e.Key) == 0 {
		return nil
	}
	return &e.lane
}

func (e *entry) settled() bool { return e.state == confirmed || e.state == failed }

func (e *entry) missedItsTurn() bool { return e.keepsPlace && !e.called }

func (e *entry) name() eventName { return eventName{e.Topic, e.ID} }

func (e *entry) size() int {
	n := len(e.Key) + len(e.Body)
	for _, h := range e.Headers {
		n += len(h.Value)
	}
	return n
}

// fail records a failed attempt, and decides whether and when the event is retried.
func (e *entry) fail(err error, schedule retrySchedule) {
	text := strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.4000s", err), "\x00", `\x00`), "\uFFFD")
	e.state = failed
	e.failure = &failure{reason: consumer.ReasonFailed, text: text, attempts: e.Attempt}
	if consumer.IsPermanent(err) || brokerlink.IsRejected(err) {
		e.failure.reason = consumer.ReasonPermanent
	}
	if delay, ok := schedule.next(&e.Message, err); ok {
		delay = max(delay, requestedDelay(err))
		seconds := backoff.Between(delay, delay+delay/10).Seconds()
		e.failure.delaySeconds = &seconds
	}
}

// waitBehindRetry makes e follow an earlier event of its lane to failed_messages, without an attempt.
func (e *entry) waitBehindRetry() {
	e.state = failed
	e.failure = &failure{reason: consumer.ReasonBehind, text: "an earlier event with its topic and key is being retried"}
}

// requestedDelay returns the delay of a consumer.RetryAfter in err, or zero.
func requestedDelay(err error) time.Duration {
	var hint interface{ RetryAfter() time.Duration }
	if errors.As(err, &hint) {
		return hint.RetryAfter()
	}
	return 0
}
