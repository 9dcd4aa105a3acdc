package txguard

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/sqlscan"
)

// A prepared statement keeps its parameter and result types, and pgx caches it by its text. With a schema
// per tenant, the same text can refer to other types, such as each schema's own enum. After a handler has
// set search_path, each statement therefore begins with a comment that identifies its types, or that
// setting if the types are unknown. Tenants with the same types share a prepared statement.

// TypeCache remembers the types of statements under each search path. The zero value is empty. It is safe
// for concurrent use.
type TypeCache struct {
	mu    sync.Mutex
	paths map[uint64]map[uint64]uint64 // hashes: by search path and SQL, the types
	size  int
}

// maxCachedTypes bounds a TypeCache to a few megabytes.
const maxCachedTypes = 100_000

func (c *TypeCache) load(path, sql uint64) (types uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	types, ok = c.paths[path][sql]
	return types, ok
}

func (c *TypeCache) store(path, sql, types uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.paths == nil || c.size >= maxCachedTypes {
		c.paths = map[uint64]map[uint64]uint64{}
		c.size = 0
	}
	if c.paths[path] == nil {
		c.paths[path] = map[uint64]uint64{}
	}
	c.paths[path][sql] = types
	c.size++
}

func (c *TypeCache) forget(path uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size -= len(c.paths[path])
	delete(c.paths, path)
}

// forSearchPath returns the text under which to send sql, and the search path that it identifies, if any.
func (g *guard) forSearchPath(sql string, args []any) (text string, path uint64) {
	if sqlscan.SetsSearchPath(sql, args) {
		g.path.Store(hashOf("%s %#v", sql, args))
		return sql, 0
	}
	path = g.path.Load()
	if path == 0 || !strings.ContainsAny(sql, "$@*(,") { // sql may be the name of a prepared statement
		return sql, 0
	}
	return fmt.Sprintf("/* search path %x */ %s", path, sql), path
}

// forTypes is forSearchPath for a statement that is sent at once, so that the server can describe it.
// That takes one round trip per statement and search path in the life of the cache.
func (g *guard) forTypes(ctx context.Context, sql string, args []any) (string, error) {
	text, path := g.forSearchPath(sql, args)
	if path == 0 || g.types == nil || !describable(sql, args) {
		return text, nil
	}
	id := hashOf("%s", sql)
	types, ok := g.types.load(path, id)
	if !ok {
		description, err := g.pg.Prepare(ctx, "", sql, nil)
		if err != nil {
			return "", err
		}
		for i := range description.Fields { // the table is each tenant's own
			description.Fields[i].TableOID = 0
			description.Fields[i].TableAttributeNumber = 0
		}
		types = hashOf("%v %v", description.ParamOIDs, description.Fields)
		g.types.store(path, id, types)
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
func (g *guard) forgetTypes() {
	if path := g.path.Load(); path != 0 && g.types != nil {
		g.types.forget(path)
	}
}

func hashOf(format string, values ...any) uint64 {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, format, values...) // a hash never fails to write
	return hash.Sum64()
}

// batchForTypes returns b, or a copy with the texts from forTypes. pgx prepares a whole batch
// before it runs any of it, so a setting in b applies only to later calls.
func (g *guard) batchForTypes(ctx context.Context, b *pgx.Batch) (_ *pgx.Batch, err error) {
	sets := func(q *pgx.QueuedQuery) bool { return sqlscan.SetsSearchPath(q.SQL, q.Arguments) }
	if g.path.Load() == 0 || slices.ContainsFunc(b.QueuedQueries, sets) {
		for _, q := range b.QueuedQueries {
			g.forSearchPath(q.SQL, q.Arguments)
		}
		return b, nil
	}
	commented := *b
	commented.QueuedQueries = make([]*pgx.QueuedQuery, len(b.QueuedQueries))
	for i, q := range b.QueuedQueries {
		own := *q
		own.SQL, err = g.forTypes(ctx, q.SQL, q.Arguments)
		if err != nil {
			return nil, err
		}
		commented.QueuedQueries[i] = &own
	}
	return &commented, nil
}
