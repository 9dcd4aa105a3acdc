package pgtext

import (
	"strings"

	"github.com/jackc/pgx/v5"
)

// InSchema returns sql with the quoted schema in place of each {schema}. Statements name their tables
// that way, as in "select from {schema}.outbox". Pass only the library's own text, and add literals and
// quoted names afterwards: a user's text may contain the placeholder.
func InSchema(schema, sql string) string {
	return strings.ReplaceAll(sql, "{schema}", pgx.Identifier{schema}.Sanitize())
}

// Table returns the quoted name of a table, or of another object in schema. Unlike [InSchema], it is
// for a name that is needed as a value: an argument of type regclass, a part of an error, or a part of
// a statement that is assembled at run time. It also quotes name, which therefore need not be a constant.
func Table(schema, name string) string { return pgx.Identifier{schema, name}.Sanitize() }
