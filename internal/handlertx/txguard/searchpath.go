package txguard

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/internal/handlertx/sqlscan"
)

// A prepared statement keeps its parameter and result types, and pgx caches it by its text. With a schema
// per tenant, the same text can refer to other types, such as each schema's own enum. After a handler has
// set search_path, each statement therefore begins with a comment that identifies its types, or that
// setting if the types are unknown. Tenants with the same types share a prepared statement.

// TypeCache remembers the types of statements under each search path. The zero value is empty. It is safe
// for concurrent use.
type TypeCache struct {
	mu    sync.Mutex
	types map[statementAt]uint64 // a hash
}

// statementAt identifies a statement under a search path by their hashes.
type statementAt struct{ path, sql uint64 }

// maxCachedTypes bounds a TypeCache to a few megabytes.
const maxCachedTypes = 100_000

func (c *TypeCache) load(s statementAt) (types uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	types, ok = c.types[s]
	return types, ok
}

func (c *TypeCache) store(s statementAt, types uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.types == nil || len(c.types) >= maxCachedTypes {
		c.types = map[statementAt]uint64{}
	}
	c.types[s] = types
}

func (c *TypeCache) forget(path uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.types, func(s statementAt, _ uint64) bool { return s.path == path })
}

// searchPath is the search_path that the handlers of one transaction have set. It is safe for concurrent use.
type searchPath struct {
	hash  atomic.Uint64 // of the statement that has set it, or zero
	types *TypeCache    // may be nil
}

// label returns the text under which to send sql, and the search path that it identifies, if any.
func (p *searchPath) label(sql string, args []any) (text string, path uint64) {
	if sqlscan.SetsSearchPath(sql, args) {
		p.hash.Store(hashOf("%s %#v", sql, args))
		return sql, 0
	}
	path = p.hash.Load()
	if path == 0 || !strings.ContainsAny(sql, "$@*(,") { // sql may be the name of a prepared statement
		return sql, 0
	}
	return fmt.Sprintf("/* search path %x */ %s", path, sql), path
}

// labelByTypes is label for a statement that is sent at once, so that the server can describe it.
// That takes one round trip per statement and search path in the life of the cache.
func (p *searchPath) labelByTypes(ctx context.Context, pg *pgconn.PgConn, sql string, args []any) (string, error) {
	text, path := p.label(sql, args)
	if path == 0 || p.types == nil || !describable(sql, args) {
		return text, nil
	}
	id := statementAt{path, hashOf("%s", sql)}
	types, ok := p.types.load(id)
	if !ok {
		description, err := pg.Prepare(ctx, "", sql, nil)
		if err != nil {
			return "", err
		}
		for i := range description.Fields { // the table is each tenant's own
			description.Fields[i].TableOID = 0
			description.Fields[i].TableAttributeNumber = 0
		}
		types = hashOf("%v %v", description.ParamOIDs, description.Fields)
		p.types.store(id, types)
	}
	return fmt.Sprintf("/* types %x */ %s", types, sql), nil
}

// describable reports whether sql is one statement, in the form in which the server will get it.
func describable(sql string, args []any) bool {
	if len(args) == 0 {
		return !strings.Contains(sql, ";")
	}
	switch args[0].(type) {
	case pgx.QueryRewriter, pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID:
		return false
	}
	return true
}

// forgetTypes follows a failed statement, because a migration may have changed the tenant's types.
func (p *searchPath) forgetTypes() {
	if path := p.hash.Load(); path != 0 && p.types != nil {
		p.types.forget(path)
	}
}

func hashOf(format string, values ...any) uint64 {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, format, values...) // a hash never fails to write
	return hash.Sum64()
}
