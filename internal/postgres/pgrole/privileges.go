// Package pgrole lists the privileges that each part of the library needs, and checks what the current role may do with
// the tables of a schema.
package pgrole

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/rowsecurity"
)

// ErrPrivileges is wrapped by the error of [CheckPrivileges]. It matches pgerr.IsConfig.
var ErrPrivileges = pgerr.NewConfigError("the role lacks privileges")

// MissingError wraps [ErrPrivileges]. Grants has the statements that the role needs.
type MissingError struct{ Grants string }

func (e *MissingError) Error() string { return ErrPrivileges.Error() + ": " + e.Grants }
func (e *MissingError) Unwrap() error { return ErrPrivileges }

// The error of [CheckPrivileges] wraps one of these if the schema needs a migration.
var (
	errNoTable  = pgerr.NewConfigError("a table is missing")
	errNoColumn = pgerr.NewConfigError("a column is missing")
)

const migrateRemedy = "call migrations.Apply, or run `ackafter migrate`, unless the service has another schema"

// Grants maps the name of a table or sequence to the privileges needed on it, such as
// "select, insert" or "select, update (state)". A privilege names at most one column.
type Grants map[string]string

// Tables returns the sorted names of the tables in g.
func (g Grants) Tables() []string { return slices.Sorted(maps.Keys(g)) }

// On returns the privileges needed on table.
func (g Grants) On(table string) []string {
	if g[table] == "" {
		return nil
	}
	return strings.Split(g[table], ", ")
}

// Union returns the privileges that are in any of all.
func Union(all ...Grants) Grants {
	union := Grants{}
	for _, g := range all {
		for table := range g {
			privileges := union.On(table)
			for _, p := range g.On(table) {
				if !slices.Contains(privileges, p) {
					privileges = append(privileges, p)
				}
			}
			union[table] = strings.Join(privileges, ", ")
		}
	}
	return union
}

// Querier is a pool, a connection or a transaction.
type Querier interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// CheckPrivileges verifies that the current role has the needed privileges in schema. See
// [Catalog.Check] for its errors.
func CheckPrivileges(ctx context.Context, db Querier, schema string, needed Grants) error {
	catalog, err := ReadCatalog(ctx, db, schema, needed.Tables()...)
	if err != nil {
		return fmt.Errorf("check privileges: %w", err)
	}
	return catalog.Check(needed)
}

// Check returns nil if the role has the needed privileges. If not, the error wraps [ErrPrivileges]
// and lists the GRANT statements to run. If a table or column is missing, the error says to migrate. It also
// rejects an unlogged table to which the role would entrust records or work. All these errors match pgerr.IsConfig.
//
// Unlike [Catalog.Allows], Check accepts a privilege on every column in place of that on the table. For
// update, one column is enough, because that can be all that a statement needs. Check skips a sequence that
// does not exist, because a view or a rebuilt table has none of that name.
func (c Catalog) Check(needed Grants) error {
	var statements []string
	if !c.usage {
		statements = append(statements, fmt.Sprintf("grant usage on schema %s to %s;", c.quoted, c.role))
	}
	for _, name := range needed.Tables() {
		if !c.HasTable(name) && strings.HasSuffix(name, "_seq") {
			continue
		}
		if !c.HasTable(name) {
			return fmt.Errorf("%w, %s: %s", errNoTable, pgtext.Table(c.schema, name), migrateRemedy)
		}
		missing := slices.DeleteFunc(needed.On(name), func(p string) bool { return c.Can(p, name) || c.canOnColumns(p, name) })
		if slices.ContainsFunc(missing, func(p string) bool { return !c.hasSubject(p, name) }) {
			return fmt.Errorf("%w in %s: %s", errNoColumn, pgtext.Table(c.schema, name), migrateRemedy)
		}
		if len(missing) > 0 {
			statements = append(statements,
				fmt.Sprintf("grant %s on %s.%s to %s;", strings.Join(missing, ", "), c.quoted, c.tables[name].quoted, c.role))
		}
	}
	if len(statements) > 0 {
		return &MissingError{Grants: strings.Join(statements, " ")}
	}
	return c.checkLogged(needed)
}

func (c Catalog) canOnColumns(privilege, table string) bool {
	t := c.tables[table]
	lacking := slices.DeleteFunc(slices.Clone(t.columns), func(column string) bool {
		return slices.Contains(t.privileges, privilege+" ("+column+")")
	})
	return len(lacking) == 0 || (privilege == "update" && len(lacking) < len(t.columns))
}

// WithRemedy adds the remedy to an error from one of the library's own statements, if a table or a
// privilege is missing or a policy rejects a row. It returns any other error, including nil, unchanged.
func WithRemedy(err error, schema string, needed Grants) error {
	if pgerr.IsRowRejected(err) {
		return fmt.Errorf("%w: %s", err, rowsecurity.Remedy)
	}
	switch pgerr.Code(err) {
	case pgerr.UndefinedTable, pgerr.UndefinedColumn, pgerr.InvalidSchemaName:
		return fmt.Errorf("%w: %s", err, migrateRemedy)
	case pgerr.InsufficientPrivilege:
		grants := []string{"usage on schema " + pgx.Identifier{schema}.Sanitize()}
		for _, name := range needed.Tables() {
			grants = append(grants, needed[name]+" on "+name)
		}
		return fmt.Errorf("%w: grant the role %s", err, strings.Join(grants, "; "))
	}
	return err
}
