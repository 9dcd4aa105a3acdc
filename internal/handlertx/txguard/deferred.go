package txguard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// Deferred holds queued statements to send in the round trip of the commit. They are already
// described and encoded, so only the server can still reject them.
type Deferred struct {
	Statements []pipeline.Statement
	queued     []queuedStatement // the source of each statement
	Deadline   time.Time         // of the handlers' context
	onError    func(error) error // see inboxlink.TxControl.Flush
}

// Encoder builds Deferred values in reused memory. Each is valid until the next transaction.
type Encoder struct {
	// MinTimeLeft is the time that must remain until the handlers' deadline, which also bounds the commit.
	MinTimeLeft time.Duration
	deferred    Deferred
	builders    []pgx.ExtendedQueryBuilder // one per statement, because a builder reuses its buffers
}

// encode returns nil if the statements cannot be deferred.
func (e *Encoder) encode(ctx context.Context, conn *pgx.Conn, queued []queuedStatement) (_ *Deferred, err error) {
	defer catchPanic(&err)
	deadline, limited := ctx.Deadline()
	if !limited || ctx.Err() != nil || time.Until(deadline) < e.MinTimeLeft {
		return nil, nil
	}
	e.builders = slices.Grow(e.builders[:0], len(queued))[:len(queued)]
	d := &e.deferred
	d.Statements = slices.Grow(d.Statements[:0], len(queued)+5)
	d.queued = queued
	d.Deadline = deadline
	for i, q := range queued {
		if q.oneRow {
			var ok bool
			q.sql, ok = withRowCheck(q.sql, q.args)
			if !ok || len(queued) > maxServerChecked {
				return nil, nil
			}
		}
		st, err := encodeStatement(ctx, conn, q, &e.builders[i])
		if st.SQL == "" || err != nil {
			return nil, blamed(q.m, err)
		}
		d.Statements = append(d.Statements, st)
	}
	return d, nil
}

// encodeStatement returns a Statement without SQL if q cannot be deferred.
func encodeStatement(ctx context.Context, conn *pgx.Conn, q queuedStatement, builder *pgx.ExtendedQueryBuilder) (st pipeline.Statement, err error) {
	sql := q.sql
	args := q.args
	if len(args) > 0 {
		if named, ok := args[0].(pgx.QueryRewriter); ok {
			sql, args, err = named.RewriteQuery(ctx, conn, sql, args[1:])
			if err != nil {
				return st, fmt.Errorf("rewrite %T: %w", named, err)
			}
		}
	}
	description, err := prepareCached(ctx, conn, sql, q.oneRow)
	if description == nil || err != nil {
		return st, err
	}
	if err := builder.Build(conn.TypeMap(), description, args); err != nil {
		cacheOf(conn)[sql].state = statementStale
		forgetDescriptions(conn)
		return st, err
	}
	return pipeline.Statement{
		SQL:        sql,
		Name:       description.Name,
		Unprepared: description.Name == "",
		Params:     builder.ParamValues,
		Formats:    builder.ParamFormats,
		Types:      description.ParamOIDs,
	}, nil
}

// HasTimeLeft reports whether d is nil or its deadline is at least need away. A claim pipelined after
// the commit can wait for a lock, and a timeout during that wait would hide the commit's outcome.
func (d *Deferred) HasTimeLeft(need time.Duration) bool {
	return d == nil || time.Until(d.Deadline) >= need
}
