package sqltx

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
)

// conn implements driver.Driver, Connector, Conn and Tx, because Run needs only one of each.
type conn struct {
	tx    pgx.Tx
	fault atomic.Pointer[error] // Run returns this error even if its callback ignores it
}

func (c *conn) fail(err error) error {
	c.fault.CompareAndSwap(nil, &err)
	return err
}

var (
	_ driver.ExecerContext     = (*conn)(nil)
	_ driver.QueryerContext    = (*conn)(nil)
	_ driver.NamedValueChecker = (*conn)(nil)
	_ driver.StmtExecContext   = stmt{}
	_ driver.StmtQueryContext  = stmt{}
)

func (c *conn) Driver() driver.Driver                        { return c }
func (c *conn) Open(string) (driver.Conn, error)             { return c, nil }
func (c *conn) Connect(context.Context) (driver.Conn, error) { return c, nil }
func (c *conn) Begin() (driver.Tx, error)                    { return c, nil }
func (*conn) Commit() error                                  { return ErrControl }
func (*conn) Rollback() error                                { return ErrControl }
func (*conn) Close() error                                   { return nil }

// CheckNamedValue accepts every argument and leaves the conversion to pgx.
func (*conn) CheckNamedValue(*driver.NamedValue) error { return nil }

// Prepare sends nothing, because pgx caches statements itself. Invalid SQL fails at its first use.
func (c *conn) Prepare(sql string) (driver.Stmt, error) { return stmt{c, sql}, nil }

func (c *conn) ExecContext(ctx context.Context, sql string, args []driver.NamedValue) (driver.Result, error) {
	if len(args) == 1 {
		if d, ok := args[0].Value.(dropped); ok {
			c.abort(ctx, d.ctx)
			return nil, errReported
		}
		if f, ok := args[0].Value.(failure); ok {
			return nil, c.fail(f.err)
		}
	}
	tag, err := c.tx.Exec(ctx, sql, arguments(args)...)
	if err != nil && pgconn.SafeToRetry(err) && sqlscan.StartsWith(sql, "rollback") {
		// GORM ignores this error, and the savepoint's changes would be committed.
		err = c.fail(fmt.Errorf("a rollback to a savepoint was not sent: close all rows before it, and give it a live context: %w", err))
	}
	return driver.RowsAffected(tag.RowsAffected()), err
}

func (c *conn) QueryContext(ctx context.Context, sql string, args []driver.NamedValue) (_ driver.Rows, err error) {
	defer func() {
		// If an argument's panic reached database/sql, it would keep a lock and Run would block forever.
		if v := recover(); v != nil {
			err = c.fail(&consumer.PanicError{Value: v, Stack: debug.Stack()})
		}
	}()
	result, err := c.tx.Query(ctx, sql, arguments(args, binaryColumns)...)
	if err != nil {
		return nil, err
	}
	location, _ := ctx.Value(locationKey{}).(*time.Location)
	return newRows(c, result, choosesFormats(sql, args), location)
}

func arguments(args []driver.NamedValue, options ...any) []any {
	all := append(make([]any, 0, len(options)+len(args)), options...)
	for _, arg := range args {
		all = append(all, arg.Value)
	}
	return all
}

type stmt struct {
	conn *conn
	sql  string
}

func (stmt) Close() error  { return nil }
func (stmt) NumInput() int { return -1 }

// Exec and Query are never called: database/sql prefers the methods with a context.
func (stmt) Exec([]driver.Value) (driver.Result, error) { return nil, errors.ErrUnsupported }
func (stmt) Query([]driver.Value) (driver.Rows, error)  { return nil, errors.ErrUnsupported }

func (s stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return s.conn.ExecContext(ctx, s.sql, args)
}

func (s stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.conn.QueryContext(ctx, s.sql, args)
}
