package drill

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// History summarizes when and at which attempt the orders were booked.
type History struct {
	Effects  map[int64]int // bookings per Unix second
	Retried  int           // orders whose first attempt had failed
	SetAside int           // of these, orders that had been in failed_messages
}

// History reads the history from the ledger.
func (d *Drill) History(ctx context.Context) (History, error) {
	h := History{Effects: map[int64]int{}}
	rows, _ := d.pool.Query(ctx, d.ledger.sql(`select floor(extract(epoch from booked_at))::bigint, count(*),
	count(*) filter (where attempt > 1), count(*) filter (where attempt > $1)
from $schema.entries where cents < 0 group by 1`), immediateAttempts) // ForEachRow returns the error
	var second int64
	var effects, retried, aside int
	_, err := pgx.ForEachRow(rows, []any{&second, &effects, &retried, &aside}, func() error {
		h.Effects[second] = effects
		h.Retried += retried
		h.SetAside += aside
		return nil
	})
	return h, err
}
