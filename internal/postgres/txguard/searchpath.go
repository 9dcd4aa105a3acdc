package txguard

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/sqlscan"
)

// forSearchPath returns the text under which to send sql.
//
// A prepared statement keeps its parameter and result types, and pgx caches it by its text. With a schema
// per tenant, the same text can refer to other types, such as each schema's own enum. After a handler has
// set search_path, each statement therefore begins with a comment that identifies that setting.
func (g *guard) forSearchPath(sql string, args []any) string {
	if sqlscan.SetsSearchPath(sql, args) {
		comment := searchPathComment(sql, args)
		g.pathComment.Store(&comment)
		return sql
	}
	comment := g.pathComment.Load()
	if comment == nil || !strings.ContainsAny(sql, "$@*(,") { // sql may be the name of a prepared statement
		return sql
	}
	return *comment + sql
}

func searchPathComment(sql string, args []any) string {
	hash := fnv.New64a()
	_, _ = fmt.Fprintf(hash, "%s %#v", sql, args) // a hash never fails to write
	return fmt.Sprintf("/* search path %x */ ", hash.Sum64())
}

// batchForSearchPath returns b, or a copy with the texts from forSearchPath. pgx prepares a whole batch
// before it runs any of it, so a setting in b applies only to later calls.
func (g *guard) batchForSearchPath(b *pgx.Batch) *pgx.Batch {
	sets := func(q *pgx.QueuedQuery) bool { return sqlscan.SetsSearchPath(q.SQL, q.Arguments) }
	if g.pathComment.Load() == nil || slices.ContainsFunc(b.QueuedQueries, sets) {
		for _, q := range b.QueuedQueries {
			g.forSearchPath(q.SQL, q.Arguments)
		}
		return b
	}
	commented := *b
	commented.QueuedQueries = make([]*pgx.QueuedQuery, len(b.QueuedQueries))
	for i, q := range b.QueuedQueries {
		own := *q
		own.SQL = g.forSearchPath(q.SQL, q.Arguments)
		commented.QueuedQueries[i] = &own
	}
	return &commented
}
