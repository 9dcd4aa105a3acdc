package sandbox

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// The name of a test's schema or database is namePrefix, the Unix time in hexadecimal, and a random ID. That name is all
// that identifies an abandoned database, so its ID is too long for any other database to have such a name.
const (
	namePrefix       = "ackafter_test_"
	schemaIDLength   = 8
	databaseIDLength = 26
)

// abandonedAge is the age at which a test's schema or database counts as abandoned.
const abandonedAge = time.Hour

func newName(idLength int) string {
	return fmt.Sprintf("%s%x_%s", namePrefix, time.Now().Unix(), strings.ToLower(rand.Text()[:idLength]))
}

func (db *DB) runName(n int32) string { return fmt.Sprintf("%s_%d", db.Schema, n) }

// dropAbandoned drops the schemas or databases of killed tests. It ignores errors, because another test may be
// dropping them too.
func (db *DB) dropAbandoned(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, db.setupTimeout())
	defer cancel()
	listSQL := "select nspname from pg_namespace"
	drop := db.dropSchema
	pattern := "^" + namePrefix + "[0-9a-f]{8}_"
	if db.Template != "" {
		listSQL = "select datname from pg_database"
		drop = db.dropDatabase
		pattern += fmt.Sprintf("[a-z2-7]{%d}(_[0-9]+)?$", databaseIDLength)
	}
	rows, _ := db.Admin.Query(ctx, `select name from (`+listSQL+`) listed (name)
where name ~ $1::text and substr(name, $2::int, 8) < $3::text order by name desc`, // run schemas first
		pattern, len(namePrefix)+1, fmt.Sprintf("%x", time.Now().Add(-abandonedAge).Unix()))
	old, _ := pgx.CollectRows(rows, pgx.RowTo[string])
	for _, name := range old {
		_ = drop(ctx, name)
	}
}
