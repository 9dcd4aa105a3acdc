package periodic

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// Config describes the jobs of one consumer. All fields are required.
type Config struct {
	Pool     *pgxpool.Pool
	Schema   string
	Consumer string // also the destination of the ticks
	Jobs     []Job
	Logger   *slog.Logger
}

// Job is a valid ackafter.Periodic.
type Job struct {
	Name    string
	Next    Calendar
	CatchUp time.Duration
	Handler consumer.Handler[pgx.Tx]
}

// CheckName returns an error if name cannot be the topic of a tick, or part of its ID.
func CheckName(name string) error {
	if strings.TrimSpace(name) == "" {
		return errors.New(`is required: choose a name that will never change, such as "invoices"`)
	}
	if strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("is %q, which has a control character: remove it", name)
	}
	longestID := Job{Name: name}.event("", time.Unix(0, 1).UTC()).ID
	return consumer.CheckID(longestID)
}

// event returns the command for a tick, which must be in UTC.
func (j Job) event(destination string, tick time.Time) outbox.Event {
	at := tick.Format(time.RFC3339Nano)
	return outbox.Event{
		ID:          j.Name + "-" + at,
		Destination: destination,
		Topic:       j.Name,
		Key:         j.Name,
		Body:        fmt.Appendf(nil, `{"At":%q}`, at),
		// After a restore, a scheduled event waits for the lost messages, and its steps know that it may have run.
		NotBefore: tick,
	}
}

const (
	// maxTicks limits the ticks of one job in one transaction.
	maxTicks = 100
	// maxSkipped limits the list of skipped ticks, which is part of a row that every pass updates.
	maxSkipped = 100
	// positionLag keeps a position behind the clock, so that it does not pass a tick that a replica with
	// another calendar is about to write.
	positionLag = 5 * time.Second
)

// plan is what one transaction does for a job.
type plan struct {
	job          Job
	ticks        []time.Time // to write, in order
	position     time.Time   // to store
	next         time.Time   // the first tick that remains, which may be due; zero if err is set
	firstSkipped time.Time   // zero unless ticks were older than CatchUp
	skipped      []time.Time // those ticks, for an operator
	skippedMore  bool        // skipped is incomplete
	err          error       // of the calendar, after ticks
}

// listSkipped returns the ticks from first to until, and reports whether it had to omit the later ones.
func (j Job) listSkipped(first, until time.Time) (ticks []time.Time, more bool) {
	for tick := first; !tick.After(until); {
		// PostgreSQL would drop the nanoseconds, and the tick would then run under another ID.
		if len(ticks) == maxSkipped || tick.Nanosecond()%1000 != 0 {
			return ticks, true
		}
		ticks = append(ticks, tick)
		next, err := j.Next.after(tick)
		if err != nil {
			return ticks, true
		}
		tick = next
	}
	return ticks, false
}

// plan finds the ticks after position that are due.
func (j Job) plan(position, now time.Time) plan {
	p := plan{job: j, position: position}
	if position.After(now) { // the clock was ahead, and the job must not wait until that time comes again
		p.position = now
	}
	p.next, p.err = j.Next.after(p.position)
	if oldest := now.Add(-j.CatchUp); p.err == nil && !p.next.After(oldest) {
		p.firstSkipped = p.next
		p.skipped, p.skippedMore = j.listSkipped(p.next, oldest)
		p.position = oldest
		p.next, p.err = j.Next.after(p.position)
	}
	for p.err == nil && !p.next.After(now) {
		if len(p.ticks) == maxTicks {
			return p
		}
		p.ticks = append(p.ticks, p.next)
		p.position = p.next
		p.next, p.err = j.Next.after(p.position)
	}
	if recent := now.Add(-positionLag); p.err == nil && recent.After(p.position) {
		p.position = recent
	}
	return p
}
