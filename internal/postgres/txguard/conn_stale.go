package txguard

import (
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/recovery"
)

// stalePlanError is contention, so that it uses no attempt, but its text does not suggest a lock.
//
// pgx prepares the statement again. That does not help behind PgBouncer, which finds the old statement by its text
// for as long as the server connection lives. Closing the connection in its transaction would replace that server
// connection, but is unsafe: other clients would then decode the new rows with the columns that they have cached,
// and get no error if the number of columns is unchanged.
type stalePlanError struct{ err error }

func (e *stalePlanError) Error() string {
	return fmt.Sprintf("%v; if that persists, restart the app; behind PgBouncer, stop every replica first, and run RECONNECT on its console "+
		"(docs/deploying.md#pgbouncer): %v", recovery.ErrStalePlan, e.err)
}

func (e *stalePlanError) Unwrap() []error {
	return []error{consumer.ErrContention, recovery.ErrStalePlan, e.err}
}
