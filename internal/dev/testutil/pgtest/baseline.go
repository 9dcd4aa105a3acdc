package pgtest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// The queries find the objects of a schema through pg_depend, because pg_class has no index on the schema.
const (
	// objectsSQL lists the objects that belong directly to the schema $1. Indexes belong to their tables.
	objectsSQL = `select classid, objid, coalesce(c.relkind::text, ''), coalesce(c.relname::text, ''),
	coalesce(c.relkind = 'r' and pg_relation_size(objid) > 0, false)
from pg_depend left join lateral (select relkind, relname from pg_class where oid = objid limit 1) c on classid = 'pg_class'::regclass
where refclassid = 'pg_namespace'::regclass and refobjid = $1::text::regnamespace`

	// membersSQL adds indexes to the OIDs $1.
	membersSQL = `select unnest($1::oid[]) union all select indexrelid from pg_index where indrelid = any ($1::oid[])`

	dropSQL = `select format('drop %s if exists %s cascade', type, identity) from pg_identify_object($1::oid, $2::oid, 0)`

	// catalogSQL describes the schema $1 and its members $2. Any DDL adds a dependency or changes the xmin
	// of a row. Where renaming or truncating changes a row too, its other values stand in for xmin.
	catalogSQL = `with members as materialized (select $2::oid[])
select (nspowner, nspacl)::text from pg_namespace where nspname = $1::text
union all select (oid, relname, relowner, relacl, reloptions, relpersistence, relreplident, relrowsecurity, relforcerowsecurity,
	relhastriggers, relhassubclass, relispartition, reltablespace, relam,
	case when relkind = 'r' then (reltuples, relpages)::text end)::text from pg_class where oid = any ((table members)::oid[])
union all select (oid, proname, proowner, proacl, proconfig, prosecdef, provolatile, proisstrict, proparallel, procost,
	replace(prosrc, $1::text, ''))::text from pg_proc where oid = any ((table members)::oid[])
union all select (attrelid, attnum, xmin)::text from pg_attribute where attrelid = any ((table members)::oid[]) and attnum > 0
union all select (indexrelid, xmin)::text from pg_index where indexrelid = any ((table members)::oid[])
union all select (seqrelid, xmin)::text from pg_sequence where seqrelid = any ((table members)::oid[])
union all select (oid, xmin)::text from pg_constraint where conrelid = any ((table members)::oid[]) or contypid = any ((table members)::oid[])
union all select (oid, xmin)::text from pg_trigger where tgrelid = any ((table members)::oid[])
union all select (oid, xmin)::text from pg_type where oid = any ((table members)::oid[])
union all select (oid, xmin)::text from pg_enum where enumtypid = any ((table members)::oid[])
union all select (objoid, objsubid, xmin)::text from pg_description where objoid = any ((table members)::oid[])
union all select (starelid, staattnum)::text from pg_statistic where starelid = any ((table members)::oid[])
union all select (classid, objid, refobjid)::text from pg_depend
	where refclassid = any ('{pg_class,pg_type,pg_proc}'::regclass[]::oid[]) and refobjid = any ((table members)::oid[])`

	resetSequencesSQL = `select setval(seqrelid, seqstart, false) from pg_sequence where seqrelid = any ($1::oid[])`
)

// baseline is the state of a schema after its migrations.
type baseline struct {
	Schema  string   // its name in the latest test
	Members []uint32 // the OIDs of its objects and indexes
	Seeded  []string // the tables that the migrations fill
	Digest  string   // of the catalog and of the rows in the seeded tables
}

// object is a row of objectsSQL.
type object struct {
	Catalog, OID uint32
	Kind, Name   string // of a relation
	Used         bool   // it is a table, and has pages
}

func readObjects(ctx context.Context, conn *pgx.Conn, schema string) ([]object, error) {
	rows, _ := conn.Query(ctx, objectsSQL, pgx.QueryExecModeExec, schema)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[object])
}

func readBaseline(ctx context.Context, conn *pgx.Conn, schema string) (*baseline, error) {
	objects, err := readObjects(ctx, conn, schema)
	if err != nil {
		return nil, err
	}
	b := &baseline{Schema: schema}
	var oids []uint32
	for _, o := range objects {
		oids = append(oids, o.OID)
		if o.Used {
			b.Seeded = append(b.Seeded, o.Name)
		}
	}
	b.Members, err = collect[uint32](ctx, conn, membersSQL, oids)
	if err != nil {
		return nil, err
	}
	b.Digest, err = b.digest(ctx, conn)
	return b, err
}

func (b *baseline) digest(ctx context.Context, conn *pgx.Conn) (sum string, err error) {
	sql := catalogSQL
	for _, table := range b.Seeded {
		sql += " union all select (tableoid, ctid, xmin)::text from " + pgx.Identifier{b.Schema, table}.Sanitize()
	}
	sql = `select md5(string_agg(line, '' order by line collate "C")) from (` + sql + ") lines (line)"
	err = conn.QueryRow(ctx, sql, pgx.QueryExecModeExec, b.Schema, b.Members).Scan(&sum)
	return sum, err
}

// restore returns the schema to the baseline and stores the baseline in its comment, or fails.
// conn must be in a transaction.
func (b *baseline) restore(ctx context.Context, conn *pgx.Conn) error {
	if err := b.lockAndDropAdditions(ctx, conn); err != nil {
		return err
	}
	if err := b.truncate(ctx, conn); err != nil {
		return err
	}
	sum, err := b.digest(ctx, conn)
	if err != nil {
		return err
	}
	if sum != b.Digest {
		return errChanged
	}
	if _, err := collect[int64](ctx, conn, resetSequencesSQL, b.Members); err != nil {
		return err
	}
	encoded, err := json.Marshal(b)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, fmt.Sprintf("comment on schema %s is '%s'", b.Schema, encoded))
	return err
}

// lockAndDropAdditions waits for open transactions, and drops the objects that the test has created.
func (b *baseline) lockAndDropAdditions(ctx context.Context, conn *pgx.Conn) error {
	objects, err := readObjects(ctx, conn, b.Schema)
	if err != nil {
		return err
	}
	statements := []string{"set local lock_timeout = '5s'", "set local enable_seqscan = off", "set local jit = off"}
	for _, o := range objects {
		if o.Kind == "r" && slices.Contains(b.Members, o.OID) {
			statements = append(statements, "lock table "+pgx.Identifier{b.Schema, o.Name}.Sanitize())
		}
	}
	for _, o := range objects {
		if slices.Contains(b.Members, o.OID) {
			continue
		}
		drop, err := collect[string](ctx, conn, dropSQL, o.Catalog, o.OID)
		if err != nil {
			return err
		}
		statements = append(statements, drop...)
	}
	_, err = conn.Exec(ctx, strings.Join(statements, ";"))
	return err
}

// truncate empties the used tables. DELETE would leave dead rows, which affect sizes, plans and row order.
func (b *baseline) truncate(ctx context.Context, conn *pgx.Conn) error {
	objects, err := readObjects(ctx, conn, b.Schema)
	if err != nil {
		return err
	}
	var used []string
	for _, o := range objects {
		if o.Used && !slices.Contains(b.Seeded, o.Name) {
			used = append(used, pgx.Identifier{b.Schema, o.Name}.Sanitize())
		}
	}
	if len(used) == 0 {
		return nil
	}
	_, err = conn.Exec(ctx, "truncate "+strings.Join(used, ", ")+" cascade")
	return err
}
