package inbox

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/horizon"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/postgres/txguard"
)

var _ consumer.HorizonInbox[pgx.Tx] = (*Inbox)(nil)

// DeletedBefore implements [consumer.HorizonInbox]. It returns the cutoff: the time up to which
// retention has deleted deduplication records. A message from before the cutoff may be a duplicate
// although its claim succeeded. The time is zero if no records were deleted, or if the retention table
// is missing or unreadable.
//
// consumer.Config.ExactHorizon changes the result in two ways. The time is later by a margin for
// producers whose clocks are ahead: a tenth of consumer.Config.Horizon, up to an hour. And it is zero
// if it lies before the subscriber's first start, because then none of the deleted records were its own.
//
// The first call for a subscriber queries the database. Later claims read the cutoff in their own
// round trip. The error is that of a query, or wraps [consumer.ErrContention] if retention deleted a
// record of this attempt meanwhile; the runner then repeats the attempt.
func (in *Inbox) DeletedBefore(ctx context.Context, tx pgx.Tx) (time.Time, error) {
	attempt := txguard.AttemptOf(tx)
	cutoff, err := in.readCutoff(ctx, tx, attempt)
	if exact := in.stateOf(attempt.Subscriber).exactHorizon.Load(); exact != nil {
		cutoff = exact.Cutoff(cutoff)
	}
	return cutoff, err
}

// readCutoff returns the time up to which records of the subscriber may have been deleted.
func (in *Inbox) readCutoff(ctx context.Context, tx pgx.Tx, attempt txguard.Attempt) (time.Time, error) {
	if attempt.DeletedBefore != nil { // the claim has read it
		return *attempt.DeletedBefore, nil
	}
	var readable bool
	if err := tx.QueryRow(ctx, cutoffReadableSQL, in.cutoff.table).Scan(&readable); err != nil {
		return time.Time{}, err
	}
	state := in.stateOf(attempt.Subscriber)
	state.cutoffReadable.Store(readable)
	state.claimsReadCutoff.Store(true) // see cutoffReader
	if !readable {
		return time.Time{}, nil
	}
	var micros int64
	var trusted bool
	if err := tx.QueryRow(ctx, in.cutoff.read, attempt.Subscriber).Scan(&trusted, &micros); err != nil {
		return time.Time{}, err
	}
	if trusted {
		return cutoffTime(micros), nil
	}
	// Above READ COMMITTED, a cleaner has changed the cutoff since tx took its snapshot.
	if l := in.layout.Load(); l != nil && l.Distributed {
		// Each Citus node has its own snapshot, so checkNotReplaced would prove nothing. A new
		// transaction sees the current cutoff.
		err := in.pool.QueryRow(ctx, in.cutoff.read, attempt.Subscriber).Scan(nil, &micros)
		return cutoffTime(micros), err
	}
	return cutoffTime(micros), in.checkNotReplaced(ctx, tx, attempt)
}

// checkNotReplaced returns ErrContention if the claim inserted a record for an ID whose old record a
// cleaner deleted after tx took its snapshot. The snapshot then shows the old row and the new one, so
// selecting the records returns more rows than there are IDs. Otherwise the newer deletions do not
// concern these messages, and the snapshot's outdated cutoff is good enough.
func (in *Inbox) checkNotReplaced(ctx context.Context, tx pgx.Tx, attempt txguard.Attempt) error {
	ids := idsOf(attempt.Messages)
	tag, err := tx.Exec(ctx, in.sql.lookup, pgx.QueryExecModeDescribeExec, attempt.Subscriber, ids)
	if err == nil && tag.RowsAffected() > int64(len(ids)) {
		return fmt.Errorf("inbox: %w: retention deleted the record of a message during its claim", consumer.ErrContention)
	}
	return err
}

// cutoffStatements is the SQL that reads retention.deleted_before, the cutoff. Both statements
// return one row: whether the result can be trusted, and the cutoff in Unix microseconds or 0.
// After an untrusted result, readCutoff asks again with separate queries.
type cutoffStatements struct {
	table string
	// read selects the cutoff of the subscriber $1. Its result is untrusted if the transaction's snapshot is outdated.
	read string
	// absent is sent while the table is missing or unreadable, because read would abort the claim.
	// Its result becomes untrusted when the table becomes readable.
	absent string
}

const cutoffReadableSQL = `select has_table_privilege(to_regclass($1::text), 'select') is true`

func newCutoffStatements(cfg Config) cutoffStatements {
	table := pgx.Identifier{cfg.Schema, "retention"}.Sanitize()
	trusted := "true" // at READ COMMITTED the statement's snapshot is newer than the claim
	if cfg.Isolation != pgx.ReadCommitted {
		trusted = "bool_and(xmax = 0) is not false" // no cleaner has updated the row since the snapshot, or there is no row
	}
	return cutoffStatements{
		table: table,
		// The upper bound, in the year 2255, lets 'infinity' be converted to an integer.
		read: `select ` + trusted + `, least(greatest(extract(epoch from max(deleted_before)) * 1000000, 0), 9e15)::int8
from ` + table + ` where ` + horizon.CutoffRowsSQL,
		absent: `select not (` + cutoffReadableSQL + `), 0::int8`,
	}
}

// statementFor returns the statement that suits what is known about the retention table, and its parameter.
func (c *cutoffStatements) statementFor(state *subscriberState, subscriber string) (sql, parameter string) {
	if state.cutoffReadable.Load() {
		return c.read, subscriber
	}
	return c.absent, c.table
}

func cutoffTime(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros)
}

// cutoffReader reads the cutoff after each claim of a session. A cleaner raises the cutoff in the
// transaction that deletes records. So if a claim finds no record because it was deleted, a separate,
// later statement sees the raised cutoff.
type cutoffReader struct {
	statement pipeline.Statement // its SQL is empty if the subscriber has no Horizon
	value     time.Time
	result    *time.Time // &value, or nil if the latest claim has no trusted cutoff
}

// outdated reports whether configure would select another statement.
func (r *cutoffReader) outdated(sql *cutoffStatements, state *subscriberState) bool {
	wanted, _ := sql.statementFor(state, "")
	return state.claimsReadCutoff.Load() && r.statement.SQL != wanted
}

// configure selects the statement for the following claims.
func (r *cutoffReader) configure(sql *cutoffStatements, state *subscriberState, subscriber string) {
	if r.outdated(sql, state) {
		text, parameter := sql.statementFor(state, subscriber)
		r.statement = *pipeline.New().Add(text, parameter)
		r.statement.OnRow = r.scan
	}
}

func (r *cutoffReader) addTo(p *pipeline.Pipeline) {
	r.result = nil
	if r.statement.SQL != "" {
		p.Statements = append(p.Statements, r.statement)
	}
}

// scan receives the statement's row in PostgreSQL's binary format.
func (r *cutoffReader) scan(values [][]byte) {
	trusted := values[0][0] == 1
	if !trusted {
		return
	}
	micros := int64(binary.BigEndian.Uint64(values[1]))
	r.value = cutoffTime(micros)
	r.result = &r.value
}
