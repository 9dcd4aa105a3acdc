package txguard

import (
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// stalePlanError is contention, so that it uses no attempt, but its text does not suggest a lock.
//
// pgx prepares the statement again. That does not help behind PgBouncer, which finds the old statement by its text
// for as long as the server connection lives. Closing the connection in its transaction would replace that server
// connection, but is unsafe: other clients would then decode the new rows with the columns that they have cached,
// and get no error if the number of columns is unchanged.
type stalePlanError struct{ err error }

func (e *stalePlanError) Error() string {
	return fmt.Sprintf("%v; if that persists, restart the app; behind PgBouncer, do so with default_query_exec_mode=cache_describe "+
		"(docs/deploying.md#pgbouncer): %v", inboxlink.ErrStalePlan, e.err)
}

func (e *stalePlanError) Unwrap() []error {
	return []error{consumer.ErrContention, inboxlink.ErrStalePlan, e.err}
}

// stalePlan returns nil unless a stale plan has failed the handler's last statement.
func (g *guard) stalePlan() error {
	if last, _ := g.outcome(nil); pgerr.IsStalePlan(last) {
		return &stalePlanError{last}
	}
	return nil
}
