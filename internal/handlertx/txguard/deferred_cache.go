package txguard

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
)

// maxCached limits the prepared statements per connection, in case handlers inline values in their SQL.
const maxCached = 100

// cacheKey is the key of cacheOf's result in a connection's CustomData.
const cacheKey = "ackafter statements"

// cachedStatement is what one connection knows about a statement that could be deferred.
type cachedStatement struct {
	name        string                       // empty in the mode cache_describe
	description *pgconn.StatementDescription // pgx remembers only those of statements with a name
	hasRowCheck bool                         // its SQL comes from withRowCheck
	state       statementState
}

type statementState int

const (
	statementUsable   statementState = iota
	statementUntried                 // the server may reject its row check
	statementStale                   // it failed, perhaps because a migration changed its types
	statementUnusable                // the server has rejected its row check, or its SQL is the name of a prepared statement
)

// cacheOf returns the statements of conn by their SQL.
func cacheOf(conn *pgx.Conn) map[string]*cachedStatement {
	data := conn.PgConn().CustomData()
	cache, ok := data[cacheKey].(map[string]*cachedStatement)
	if !ok {
		cache = map[string]*cachedStatement{}
		data[cacheKey] = cache
	}
	return cache
}

// forgetDescriptions makes the unnamed statements of conn ask for their types again, as pgx does for a failed batch. The
// migration that has failed one statement may have changed others too, which would silently convert their arguments.
func forgetDescriptions(conn *pgx.Conn) {
	for _, k := range cacheOf(conn) {
		k.description = nil
	}
}

// prepareCached prepares sql, or returns nil if it cannot be deferred.
func prepareCached(ctx context.Context, conn *pgx.Conn, sql string, hasRowCheck bool) (_ *pgconn.StatementDescription, err error) {
	if !strings.ContainsAny(sql, " \t\r\n(") { // a statement name, which the server may not know behind PgBouncer
		return nil, nil
	}
	cache := cacheOf(conn)
	k := cache[sql]
	if k == nil {
		if len(cache) >= maxCached {
			return nil, nil
		}
		k, err = newCachedStatement(ctx, conn, sql, hasRowCheck)
		if err != nil {
			return nil, err
		}
		cache[sql] = k
	}
	return k.prepare(ctx, conn, sql)
}

const isPreparedNameSQL = "select exists (select from pg_catalog.pg_prepared_statements where name = $1)"

func newCachedStatement(ctx context.Context, conn *pgx.Conn, sql string, hasRowCheck bool) (*cachedStatement, error) {
	digest := sha256.Sum256([]byte(sql))
	name := "ackafter_" + hex.EncodeToString(digest[:24]) // if named sql, pgx would also use it for tx.Exec
	if conn.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheDescribe {
		name = "" // a pooler would share a named statement, and keep its types after a migration
	}
	if hasRowCheck {
		return &cachedStatement{name: name, hasRowCheck: true, state: statementUntried}, nil
	}
	var isName bool
	if err := conn.QueryRow(ctx, isPreparedNameSQL, sql).Scan(&isName); err != nil {
		return nil, err
	}
	if isName {
		return &cachedStatement{state: statementUnusable}, nil
	}
	return &cachedStatement{name: name, state: statementUsable}, nil
}

// prepare returns nil if k is unusable. If k has a name, it always calls conn.Prepare, which is free for a known
// statement, because the pool may have called DeallocateAll.
func (k *cachedStatement) prepare(ctx context.Context, conn *pgx.Conn, sql string) (*pgconn.StatementDescription, error) {
	switch k.state {
	case statementUnusable:
		return nil, nil
	case statementUntried:
		return k.prepareInSavepoint(ctx, conn, sql)
	case statementStale:
		if err := k.forget(ctx, conn); err != nil {
			return nil, err
		}
		k.state = statementUsable
	}
	if k.name == "" && k.description != nil {
		return k.description, nil
	}
	description, err := conn.Prepare(ctx, k.name, sql)
	if err != nil {
		return nil, k.recordFailure(err)
	}
	k.description = description
	return description, nil
}

// forget makes the next call of prepare ask the server for the statement's types.
func (k *cachedStatement) forget(ctx context.Context, conn *pgx.Conn) error {
	k.description = nil
	if k.name == "" {
		return nil
	}
	return conn.Deallocate(ctx, k.name)
}

// prepareInSavepoint keeps the handler's work if the server rejects the row check, and then returns nil.
func (k *cachedStatement) prepareInSavepoint(ctx context.Context, conn *pgx.Conn, sql string) (*pgconn.StatementDescription, error) {
	if _, err := conn.Exec(ctx, "savepoint ackafter_prepare"); err != nil {
		return nil, err
	}
	description, err := conn.Prepare(ctx, k.name, sql)
	if mayRejectRowCheck(err) {
		k.state = statementUnusable
		_, err = conn.Exec(ctx, "rollback to ackafter_prepare; release ackafter_prepare")
		return nil, err
	}
	if err != nil { // such as a lock timeout, which says nothing about the row check
		_ = k.forget(ctx, conn) // PgBouncer keeps the name, and would close the connection at the next try
		return nil, err
	}
	k.description = description
	k.state = statementUsable
	_, err = conn.Exec(ctx, "release ackafter_prepare")
	return description, err
}

// recordFailure returns the error of the attempt in which k has failed with err. A migration can add a rule after the
// server has accepted a row check. That fails once on every connection, so it must not use up a message's attempts.
func (k *cachedStatement) recordFailure(err error) error {
	if k.hasRowCheck && mayRejectRowCheck(err) {
		k.state = statementUnusable
		return fmt.Errorf("%w: %w", consumer.ErrContention, err)
	}
	k.state = statementStale
	return err
}
