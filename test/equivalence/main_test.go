package equivalence

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/equivalence"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	testmain.LeaveToMake()
	goleak.VerifyTestMain(m)
}

type (
	handlerCase = equivalence.Case
	call        = equivalence.Call
)

// Guarantee: C15.
func TestHandlers(t *testing.T) {
	t.Parallel()
	for _, c := range slices.Concat(statementCases, failureCases, savepointCases, lockCases, eventCases, stepCases, differenceCases) {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			equivalence.Run(t, c)
		})
	}
}

// A comparison proves nothing if, for example, a mode with MaxBatch never forms a batch.
func TestModesAreWhatTheirNamesSay(t *testing.T) {
	t.Parallel()
	equivalence.RequireModes(t, handlerCase{Handle: deposit})
}

const (
	depositSQL  = `update accounts set balance = balance + $2 where id = $1`
	withdrawSQL = `update accounts set balance = balance - $2 where id = $1`
)

var errBug = errors.New("the handler has a bug")

func deposit(ctx context.Context, c call) error { return c.Exec(ctx, depositSQL, c.Account, c.Number) }

// withdraw violates a constraint from the third payment of an account.
func withdraw(ctx context.Context, c call) error { return c.Exec(ctx, withdrawSQL, c.Account, 40) }

func addFee(ctx context.Context, c call) error {
	if err := c.ReachFees(ctx); err != nil {
		return err
	}
	return c.Exec(ctx, depositSQL, equivalence.FeeAccount, 1)
}

func journal(entry string) func(context.Context, call) error {
	return func(ctx context.Context, c call) error { return c.Journal(ctx, entry) }
}

func publish(kind string) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		return outbox.Write(ctx, c.Tx, outbox.Event{Topic: "ledger", Key: string(c.Message.Key), Type: kind + " " + c.ID()})
	}
}

func mailAfterCommit(ctx context.Context, c call) error {
	return inbox.AfterCommit(ctx, func(context.Context) { c.Record("mail for %s", c.ID()) })
}

// failOn returns err for the payment with this ID.
func failOn(id string, err error) func(context.Context, call) error {
	return func(_ context.Context, c call) error {
		if c.ID() == id {
			return err
		}
		return nil
	}
}

// inTurn returns a handler that runs its parts until one fails.
func inTurn(parts ...func(context.Context, call) error) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		for _, part := range parts {
			if err := part(ctx, c); err != nil {
				return err
			}
		}
		return nil
	}
}

func inSavepoint(parts ...func(context.Context, call) error) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		return pgx.BeginFunc(ctx, c.Tx, func(savepoint pgx.Tx) error {
			c.Tx = savepoint
			return inTurn(parts...)(ctx, c)
		})
	}
}

// rejectOn records the payment as rejected if handle returns an error that matches.
func rejectOn(matches func(error) bool, handle func(context.Context, call) error) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		err := handle(ctx, c)
		if err != nil && matches(err) {
			return c.Journal(ctx, "rejected")
		}
		return err
	}
}

func anyError(error) bool { return true }

func sqlState(code string) func(error) bool {
	return func(err error) bool {
		var pgErr *pgconn.PgError
		return errors.As(err, &pgErr) && pgErr.Code == code
	}
}

var (
	isOverdraft = sqlState("23514")
	isDuplicate = sqlState("23505")
	isLocked    = sqlState("55P03")
)
