package periodic

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/tables/horizon"
	"github.com/ackafter/ackafter/internal/util/plaintext"
	"github.com/ackafter/ackafter/outbox"
)

// In these statements, $1 is the consumer.
const (
	listedSQL    = `select skipped from {schema}.periodic_jobs where subscriber_id = $1::text and name = $2::text`
	deliveredSQL = `select array_agg(message_id::text) from {schema}.processed_messages where subscriber_id = $1::text and message_id = any ($2::text[])`
	cutoffSQL    = `select max(deleted_before) from {schema}.retention where ` + horizon.CutoffRowsSQL

	unlistSQL = `update {schema}.periodic_jobs set skipped = array(select unnest(skipped) except select unnest($3::timestamptz[]))
where subscriber_id = $1::text and name = $2::text`

	historySQL = `insert into {schema}.operator_actions (subscriber_id, message_id, action, actor, note)
select $1::text, unnest($2::text[]), $3::text, coalesce(nullif($4::text, ''), current_user::text), $5::text`
)

// Action is what an operator does with skipped ticks. It is stored in the history.
type Action string

// The actions of a [Decision].
const (
	Run     Action = "run"
	Dismiss Action = "dismiss"
)

// Result is what a [Decision] did with a tick.
type Result string

// The results of a [Decision].
const (
	Queued    Result = "queued"
	Dismissed Result = "dismissed"
	Delivered Result = "already delivered" // the tick has a deduplication record
	NotListed Result = "not listed"        // it was never skipped, or another decision came first
)

// Outcome is the result for the tick with an ID.
type Outcome struct {
	ID     string `json:"id"`
	Result Result `json:"result"`
}

// Decision runs or dismisses skipped ticks. Only a worker knows the calendar, so it accepts only the ticks that a
// worker has listed. One transaction takes a tick off that list and writes it, so that cannot happen twice,
// even after its deduplication record has expired.
type Decision struct {
	Schema, Consumer, Job string
	Ticks                 []time.Time // in UTC, oldest first
	Action                Action
	Actor, Note           string
	Force                 bool // run a tick although a record of it could have expired
}

// Apply returns an outcome for each tick. It changes all listed ticks, or none.
func (d Decision) Apply(ctx context.Context, pool *pgxpool.Pool) (outcomes []Outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout) // the schedulers wait meanwhile
	defer cancel()
	err = pgtx.Durably(ctx, pool, func(tx pgx.Tx) error {
		if _, err := d.store().lockPositions(ctx, tx); err != nil {
			return err
		}
		known, err := d.read(ctx, tx)
		if err != nil {
			return err
		}
		outcomes, err = d.decide(known)
		if err != nil {
			return err
		}
		return d.write(ctx, tx, outcomes)
	})
	if err != nil {
		return nil, pgrole.WithRemedy(err, d.Schema, pgrole.RunTickGrants)
	}
	return outcomes, nil
}

func (d Decision) store() store { return store{schema: d.Schema, consumer: d.Consumer} }

func (d Decision) event(tick time.Time) outbox.Event { return Job{Name: d.Job}.event(d.Consumer, tick) }

// facts are what the database knows about the ticks of a decision.
type facts struct {
	listed    []time.Time
	delivered []string  // IDs
	cutoff    time.Time // deduplication records up to this time may have been deleted
}

func (d Decision) read(ctx context.Context, tx pgx.Tx) (known facts, err error) {
	s := d.store()
	if err := tx.QueryRow(ctx, s.sql(listedSQL), d.Consumer, d.Job).Scan(&known.listed); err != nil {
		return facts{}, err
	}
	var ids []string
	for _, tick := range d.Ticks {
		ids = append(ids, d.event(tick).ID)
	}
	if err := tx.QueryRow(ctx, s.sql(deliveredSQL), d.Consumer, ids).Scan(&known.delivered); err != nil {
		return facts{}, err
	}
	// The cutoff is read after the records, because a cleaner may delete them in between.
	err = tx.QueryRow(ctx, s.sql(cutoffSQL), d.Consumer).Scan((*zeronull.Timestamptz)(&known.cutoff))
	return known, err
}

func (d Decision) decide(known facts) ([]Outcome, error) {
	outcomes := make([]Outcome, len(d.Ticks))
	for i, tick := range d.Ticks {
		id := d.event(tick).ID
		switch {
		case !slices.ContainsFunc(known.listed, tick.Equal):
			outcomes[i] = Outcome{id, NotListed}
		case slices.Contains(known.delivered, id):
			outcomes[i] = Outcome{id, Delivered}
		case d.Action == Dismiss:
			outcomes[i] = Outcome{id, Dismissed}
		case tick.After(known.cutoff) || d.Force:
			outcomes[i] = Outcome{id, Queued}
		default:
			return nil, fmt.Errorf("no tick was run, because %s is older than Keep, so it and its commands are no longer deduplicated: "+
				"check in your own tables that its work is missing, and add --force", id)
		}
	}
	return outcomes, nil
}

func (d Decision) write(ctx context.Context, tx pgx.Tx, outcomes []Outcome) error {
	var decided []string
	var events []outbox.Event
	for i, o := range outcomes {
		if o.Result == Queued || o.Result == Dismissed {
			decided = append(decided, o.ID)
		}
		if o.Result == Queued {
			events = append(events, d.event(d.Ticks[i]))
		}
	}
	s := d.store()
	if _, err := tx.Exec(ctx, s.sql(unlistSQL), d.Consumer, d.Job, d.Ticks); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, s.sql(historySQL), d.Consumer, decided, string(d.Action), plaintext.Short(d.Actor, 200), plaintext.Short(d.Note, 2000))
	if err != nil {
		return err
	}
	return outbox.Writer{Schema: d.Schema}.Write(ctx, tx, events...)
}
