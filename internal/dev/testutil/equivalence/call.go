package equivalence

import (
	"context"
	"fmt"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
)

// FeeAccount is the row of accounts to which no payment belongs.
const FeeAccount = 0

// Call is one call of a handler. A copy may get another Tx, such as a savepoint.
type Call struct {
	Payment
	Tx      pgx.Tx
	Message *consumer.Message
	*Outside
}

// Exec runs a statement in c.Tx.
func (c Call) Exec(ctx context.Context, sql string, args ...any) error {
	_, err := c.Tx.Exec(ctx, sql, args...)
	return err
}

// Journal adds a row for the payment to the table journal.
func (c Call) Journal(ctx context.Context, entry string) error {
	return c.Exec(ctx, `insert into journal values ($1, $2)`, c.ID(), entry)
}

// ReachFees precedes a statement that needs the row of FeeAccount. With Case.BusyFees, the other transaction stands
// for one that takes half a second: it ends now if c.Tx would wait that long, and otherwise outlasts the lock timeout.
// The speed of the machine therefore decides nothing.
func (c Call) ReachFees(ctx context.Context) error {
	var waits bool
	err := c.Tx.QueryRow(ctx, `select current_setting('lock_timeout')::interval > '500 ms'`).Scan(&waits)
	if waits {
		c.releaseFees()
	}
	return err
}

// Outside is what no rollback undoes. It is safe for concurrent use.
type Outside struct {
	App     *ackafter.App
	Channel string   // see Case.Listens
	Cache   sync.Map // for the handler

	releaseFees func()

	mu      sync.Mutex
	effects []string
}

// Record adds an effect to the result, such as a provider's call.
func (o *Outside) Record(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.effects = append(o.effects, fmt.Sprintf(format, args...))
}

func (o *Outside) recorded() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.effects
}
