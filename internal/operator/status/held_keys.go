package status

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
)

// For a week after a restore, a message with a lost call holds the scheduled events of its key, also after the recovery.

// HeldByStep is how the tools describe such an event, once it is due.
const HeldByStep = "held by a step"

// Holder is a message that holds the scheduled events of its key.
type Holder struct {
	Subscriber, ID string
	// Step is empty if none of the message's steps is open any more.
	Step string
}

// String names h in a sentence.
func (h Holder) String() string {
	if h.Step == "" {
		return fmt.Sprintf("the message %.100q, whose call is not booked yet", h.ID)
	}
	return fmt.Sprintf("the uncertain step %.100q of the message %.100q", h.Step, h.ID)
}

const holdersSQL = `select message_key, subscriber_id, message_id, coalesce((select min(step) from {schema}.steps
	where lower(origin_id) = lower(message_id collate "C") and origin_id = message_id and origin_name = subscriber_id and finished_at is null), '')
from {schema}.failed_messages where ` + failedrow.HoldsTimers + ` order by subscriber_id, message_id`

// ReadHolders returns a holder for each key that is held. It returns none if the role cannot read them.
func ReadHolders(ctx context.Context, pool *pgxpool.Pool, schema string) (map[string]Holder, error) {
	holders := map[string]Holder{}
	_, err := read(ctx, pool, schema, (*reader).checkpoints, func(r *reader, ctx context.Context) {
		r.eachHolder(ctx, func(key []byte, h Holder) { holders[string(key)] = h })
	})
	return holders, err
}

func (r *reader) eachHolder(ctx context.Context, f func(key []byte, h Holder)) {
	now := r.status.At
	if !checkpoint.HoldsKeys(now.Sub(checkpoint.RestoredAt(r.rows, now))) {
		return
	}
	var key []byte
	var h Holder
	r.each(ctx, holdersSQL, nil, []any{&key, &h.Subscriber, &h.ID, &h.Step}, func() { f(key, h) })
}

// heldTimersSQL divides the first $3 due timers of the destination $1 by whether their key is in $2.
const heldTimersSQL = `select count(*) filter (where held), min(not_before) filter (where not held)
from (select not_before, (convert_to(aggregateid, 'UTF8') = any ($2::bytea[])) is true as held from {schema}.outbox_scheduled
	where destination = $1::text and not_before <= now() order by not_before limit $3::int8) due`

// heldKeys reports scheduled events that wait for a decision about a call, while no recovery is open.
func (r *reader) heldKeys(ctx context.Context) {
	var keys [][]byte
	var examples []Holder
	messages := map[string]int64{} // by subscriber
	r.eachHolder(ctx, func(key []byte, h Holder) {
		keys = append(keys, key)
		if messages[h.Subscriber] == 0 {
			examples = append(examples, h)
		}
		messages[h.Subscriber]++
	})
	for _, h := range examples {
		r.status.add(Finding{
			Level:      Warning,
			Code:       RecoveryOpen,
			Subscriber: h.Subscriber,
			Text: fmt.Sprintf("scheduled events wait if they have the key of %s whose call may have been made before a restore, "+
				"a failover or a switchover; one key is held by %s", counted(Count{N: messages[h.Subscriber]}, "message", "messages"), h),
			Advice: resolveAdvice + " If the steps are resolved already, run " + retryAdvice + ".",
		})
	}
	for _, sub := range r.status.Destinations {
		if len(keys) > 0 && sub.dueTimers.N > 0 {
			r.heldTimers(ctx, sub, keys)
		}
	}
}

// heldTimers takes the timers with these keys out of the backlog of sub, because no worker could run them.
func (r *reader) heldTimers(ctx context.Context, sub *Subscriber, keys [][]byte) {
	destination, _ := Destination(sub.Name)
	var oldestFree time.Time
	r.each(ctx, heldTimersSQL, []any{destination, keys, sub.dueTimers.N}, []any{&sub.heldTimers, nullable(&oldestFree)}, func() {
		sub.isHeld = sub.heldTimers > 0
		sub.oldestFree = earliest(sub.oldestInOutbox, oldestFree)
	})
}

// backlog returns the part of Waiting that no message holds.
func (s *Subscriber) backlog() Queue {
	q := s.Waiting
	if s.heldTimers > 0 {
		q.N -= s.heldTimers
		q.Oldest = s.oldestFree
	}
	return q
}
