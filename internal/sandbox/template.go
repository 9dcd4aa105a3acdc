package sandbox

import (
	"context"
	"net/url"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"
)

// userSchemas matches the schemas that are watched in a copy of Config.Template.
const userSchemas = `(?!pg_|information_schema$|` + schemaPrefix + `).*`

// createTemplate creates the database db.Schema, which every run copies. It holds the user's tables, and the schema
// db.Schema, because a transaction cannot span two databases.
func (db *DB) createTemplate(ctx context.Context, t *testing.T) {
	t.Helper()
	template := db.clone(ctx, t, db.Template, db.Schema)
	defer template.Admin.Close() // a database with sessions cannot be copied
	r := template.OpenRun(t, db.Schema)
	defer r.Pool.Close()
	r.createTables(ctx) // first, because some tools migrate only an empty database
	template.install(ctx, t)
	r.attach(ctx)
}

// clone copies a database, and returns db for that copy. The copy is dropped when t ends, which is cheap if no
// checkpoint has written it yet.
func (db *DB) clone(ctx context.Context, t *testing.T, from, name string) *DB {
	t.Helper()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), db.setupTimeout())
		defer cancel()
		if _, err := db.Admin.Exec(ctx, "drop database if exists "+name+" with (force)"); err != nil {
			t.Logf("cannot drop the database %s; a later test drops it after one hour: %v", name, err)
		}
	})
	if _, err := db.Admin.Exec(ctx, "create database "+name+" template "+pgx.Identifier{from}.Sanitize()); err != nil {
		t.Fatalf("copy Case.Template: %v\nThe role needs the attribute createdb, and must own that database unless it is marked as a template.\n"+
			"Nothing may be connected to it, so DATABASE_URL must name another one, such as postgres.", err)
	}
	copied := &DB{Config: db.Config, Schema: db.Schema, Ignored: db.Ignored}
	copied.DatabaseURL = withDatabase(db.DatabaseURL, name)
	copied.connect(t)
	return copied
}

var databaseParameter = regexp.MustCompile(`([?&](dbname|database)=)[^&]*`)

// withDatabase changes the address itself, because Case.Migrate may pass it on to a migration tool.
func withDatabase(address, name string) string {
	u, err := url.Parse(databaseParameter.ReplaceAllString(address, "${1}"+name))
	if err != nil || u.Scheme == "" {
		return address + " dbname=" + name
	}
	u.Path = "/" + name
	return u.String()
}
