package equivalence

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/equivalence"
)

// savepointCases reject payments for a reason of their own.
var savepointCases = []handlerCase{
	{Name: "a savepoint of pgx", Handle: rejectOn(isOverdraft, inSavepoint(publish("paid"), mailAfterCommit, withdraw))},
	{Name: "a savepoint as SQL", Handle: rejectOn(isOverdraft, inSQLSavepoint(withdraw))},
	{Name: "nested savepoints", Handle: inSavepoint(journal("received"), rejectOn(isOverdraft, inSavepoint(journal("paid"), withdraw)))},
	{
		Name:   "a duplicate business ID",
		Tables: `create table orders (account int, number int, primary key (account, number))`,
		Handle: rejectOn(isDuplicate, inSavepoint(deposit, func(ctx context.Context, c call) error {
			return c.Exec(ctx, `insert into orders values ($1, $2)`, c.Account, c.Number/2)
		})),
	},
}

// lockCases meet a row that is locked for longer than a batch waits, but not for as long as a single message waits.
var lockCases = []handlerCase{
	{Name: "a busy row", BusyFees: true, Handle: addFee},
	{Name: "a busy row in a savepoint that takes any error", BusyFees: true, Handle: rejectOn(anyError, inSavepoint(addFee))},
	{Name: "a busy row in such a savepoint as SQL", BusyFees: true, Handle: rejectOn(anyError, inSQLSavepoint(addFee))},
	{Name: "a busy row in such a savepoint of a BatchHandler", BusyFees: true, Bulk: true, Handle: rejectOn(anyError, inSavepoint(addFee))},
	{Name: "a busy row in such a savepoint with database/sql", BusyFees: true, Handle: rejectOn(anyError, inSavepoint(addFeeWithSQL))},
	{Name: "a busy row whose error becomes permanent text", BusyFees: true, Handle: func(ctx context.Context, c call) error {
		if err := addFee(ctx, c); err != nil {
			return consumer.Permanent(fmt.Errorf("add the fee: %s", err.Error()))
		}
		return nil
	}},
	{
		Name:     "a busy row in a function that catches one error",
		BusyFees: true,
		Tables:   feeFunction("check_violation"),
		Handle:   callFeeFunction,
	},
	{Name: "a busy row in a DO block that catches all errors", BusyFees: true, Handle: func(ctx context.Context, c call) error {
		if err := c.ReachFees(ctx); err != nil {
			return err
		}
		return c.Exec(ctx, `do $$ begin update accounts set balance = balance + 1 where id = 0; exception when others then null; end $$`)
	}},
	{Name: "a busy row with nowait", BusyFees: true, Handle: rejectOn(isLocked, inSavepoint(func(ctx context.Context, c call) error {
		return c.Exec(ctx, `select from accounts where id = $1 for update nowait`, equivalence.FeeAccount)
	}))},
	{
		Name:   "free rows with skip locked",
		Tables: `create table vouchers as select generate_series(1, 100) as id, null::text as payment`,
		Rows:   `select 'voucher for ' || payment from vouchers where payment is not null`,
		Handle: func(ctx context.Context, c call) error {
			return inbox.ExecOne(ctx, c.Tx, `update vouchers set payment = $1
				where id = (select id from vouchers where payment is null limit 1 for update skip locked)`, c.ID())
		},
	},
}

// inSQLSavepoint sends what an ORM sends for a nested transaction, and like an ORM it drops the error of its rollback.
func inSQLSavepoint(handle func(context.Context, call) error) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		if err := c.Exec(ctx, `SAVEPOINT nested`); err != nil {
			return err
		}
		err := handle(ctx, c)
		if err != nil {
			_ = c.Exec(ctx, `ROLLBACK TO SAVEPOINT nested`)
		}
		return err
	}
}

func addFeeWithSQL(ctx context.Context, c call) error {
	if err := c.ReachFees(ctx); err != nil {
		return err
	}
	return inbox.WithSQL(ctx, c.Tx, func(tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, depositSQL+` returning id`, equivalence.FeeAccount, 1).Scan(new(int))
	})
}

// feeFunction creates a function that adds a fee, or rejects its payment after the given condition.
func feeFunction(condition string) string {
	return `create function add_fee(payment text) returns void language plpgsql as $$ begin
		update accounts set balance = balance + 1 where id = 0;
	exception when ` + condition + ` then
		insert into journal values (payment, 'rejected');
	end $$`
}

// callFeeFunction takes a fee for the first payment of each account.
func callFeeFunction(ctx context.Context, c call) error {
	if c.Number > 1 {
		return nil
	}
	if err := c.ReachFees(ctx); err != nil {
		return err
	}
	return c.Exec(ctx, `select add_fee($1)`, c.ID())
}
