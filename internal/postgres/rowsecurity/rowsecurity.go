// Package rowsecurity finds out whether row-level security hides rows of the library's tables.
//
// A policy filters reads and deletes without an error, so a hidden table looks like an empty one.
// A policy may also be harmless. The query plan shows which is the case.
package rowsecurity

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// Remedy ends an error about hidden rows.
const Remedy = "add a policy for that role with `for all using (true)`, or give it bypassrls"

const (
	// ExplainRead is followed by a table and conditions. Its result is a Plan.
	ExplainRead = `explain (analyze, timing off, format json) select from `

	// UsedSQL reports whether a table has ever had rows. Parameters: schema, table.
	UsedSQL = `select pg_catalog.pg_relation_size(pg_catalog.format('%I.%I', $1::text, $2::text)) > 0`
)

// DB is a pool, a connection or a transaction.
type DB interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Hides reports whether a policy hides rows of table from the current role. clauses, such as a WHERE
// and a LIMIT, select the rows; see [Plan.HidesRowsOf] for their conditions. Unless row-level security
// applies to the role, Hides does not read the table.
func Hides(ctx context.Context, db DB, schema, table, clauses string) (bool, error) {
	name := pgtext.Table(schema, table)
	var mayHide bool
	err := db.QueryRow(ctx, UsedSQL+` and pg_catalog.row_security_active($3::text)`, pgx.QueryExecModeExec, schema, table, name).Scan(&mayHide)
	if err != nil || !mayHide {
		return false, err
	}
	var plan Plan
	err = plan.Scan(db.QueryRow(ctx, ExplainRead+name+" "+clauses, pgx.QueryExecModeExec))
	return plan.HidesRowsOf(table), err
}

// A Plan is a node in the JSON output of EXPLAIN.
type Plan struct {
	Relation      string  `json:"Relation Name"`
	Filter        string  `json:"Filter"`
	OneTimeFilter string  `json:"One-Time Filter"`
	Loops         float64 `json:"Actual Loops"`
	RowsRemoved   float64 `json:"Rows Removed by Filter"`
	Children      []Plan  `json:"Plans"`
}

// Scan reads the result of EXPLAIN into p.
func (p *Plan) Scan(r pgx.Row) error {
	var output [1]struct{ Plan Plan }
	err := r.Scan(&output)
	*p = output[0].Plan
	return err
}

// HidesRowsOf reports whether a policy removed rows of table, or kept the table from being read. The
// query's own conditions must all be index conditions, so that only policies appear as filters.
func (p *Plan) HidesRowsOf(table string) bool {
	removed := p.contains(func(n Plan) bool { return n.Relation == table && n.RowsRemoved > 0 })
	read := p.contains(func(n Plan) bool { return n.Relation == table && n.Loops > 0 })
	guarded := p.contains(func(n Plan) bool { return n.OneTimeFilter != "" })
	return removed || (guarded && !read)
}

// MatchesNothing reports whether the statement can match no row, as when no policy allows its command.
func (p *Plan) MatchesNothing() bool {
	return p.contains(func(n Plan) bool { return n.Filter == "false" || n.OneTimeFilter == "false" })
}

// contains reports whether p or a node below it matches.
func (p *Plan) contains(matches func(Plan) bool) bool {
	return matches(*p) || slices.ContainsFunc(p.Children, func(child Plan) bool { return child.contains(matches) })
}
