package migrations

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
)

// DefaultSchema is the schema that is used when none is configured.
const DefaultSchema = "ackafter"

// resolveSchema validates schema, and replaces the empty name with the default.
func resolveSchema(schema string) (string, error) {
	if schema == "" {
		return DefaultSchema, nil
	}
	if err := pgtext.CheckSchema(schema); err != nil {
		return "", fmt.Errorf("migrations: %w", err)
	}
	return schema, nil
}

// inSchema rewrites the text of an SQL file for another schema. The files have no placeholder for
// pgtext.InSchema, because other migration tools run them as they are.
func inSchema(sql, schema string) string {
	if schema == DefaultSchema {
		return sql
	}
	// A test ensures that the files use this word only as a schema name.
	return strings.ReplaceAll(sql, DefaultSchema, pgx.Identifier{schema}.Sanitize())
}
