package sandbox

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// userSchemas matches every schema except those of PostgreSQL and of the kits.
const userSchemas = `(?!pg_|information_schema$|` + namePrefix + `).*`

// copyIdleTime is short, because each run has its own admin pool, which stays open until its subtest ends.
const copyIdleTime = 100 * time.Millisecond

// dropTimeout is long, because a drop waits for a checkpoint, which writes the data of all databases.
const dropTimeout = 5 * time.Minute

// disconnectSQL ends those sessions in the database $1 that the role may end.
const disconnectSQL = "select pg_terminate_backend(pid) from pg_stat_activity where datname = $1 and pg_has_role(usesysid, 'usage')"

// createTemplate creates the database db.Schema, which every run copies. It holds the user's tables, and also the schema
// db.Schema, because a transaction cannot span two databases.
func (db *DB) createTemplate(ctx context.Context, t *testing.T) {
	t.Helper()
	db.Schema = newName(databaseIDLength)
	template := db.clone(ctx, t, db.Template, db.Schema)
	r := template.OpenRun(t, db.Schema)
	if err := r.createTables(ctx); err != nil { // first, because some tools migrate only an empty database
		t.Fatal(err)
	}
	template.install(ctx, t)
	r.attachTriggers(ctx)

	// A database with sessions cannot be copied, and Case.Migrate may have left its tool connected.
	template.Admin.Close()
	_, err := db.Admin.Exec(ctx, disconnectSQL, db.Schema)
	r.Check(err)
}

// newDatabaseRun copies the database that createTemplate has created.
func (db *DB) newDatabaseRun(ctx context.Context, t *testing.T) *Run {
	t.Helper()
	name := db.runName(db.runs.Add(1))
	return db.clone(ctx, t, db.Schema, name).OpenRun(t, name)
}

// clone copies a database, and returns db for that copy. The copy is dropped when t ends.
func (db *DB) clone(ctx context.Context, t *testing.T, from, name string) *DB {
	t.Helper()
	if _, err := db.Admin.Exec(ctx, "create database "+name+" template "+pgx.Identifier{from}.Sanitize()); err != nil {
		t.Fatalf("copy Case.Template: %v\nThat database must exist, and nothing may be connected to it, not even a pooler.\n"+
			"The role needs the attribute createdb, and must own the database unless it is marked as a template.", err)
	}
	t.Cleanup(func() {
		if err := db.dropDatabase(ctx, name); err != nil {
			t.Logf("cannot drop the database %s; a later test drops it after one hour: %v", name, err)
		}
	})
	copied := &DB{Config: db.Config, Schema: db.Schema, Ignored: db.Ignored}
	copied.DatabaseURL = withDatabase(db.DatabaseURL, name)
	copied.connect(t)
	if copied.name != name { // a pooler can send every name to one database, which the test must not change
		t.Fatalf("a connection to the copy of Case.Template has reached the database %q instead. "+
			"DATABASE_URL or Case.DatabaseURL must name the server itself, and not a pooler.", copied.name)
	}
	return copied
}

// dropDatabase ends the sessions in a copy, and drops it. It avoids "with (force)", which fails for a role other than
// a superuser while autovacuum is connected. It outlasts ctx, because a canceled drop leaves an invalid database.
func (db *DB) dropDatabase(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropTimeout)
	defer cancel()
	_, _ = db.Admin.Exec(ctx, disconnectSQL, name) // the drop reports any session that remains
	_, err := db.Admin.Exec(ctx, "drop database if exists "+pgx.Identifier{name}.Sanitize())
	return err
}

var (
	// urlParts captures what precedes the path of a URL, and its query. Package url would reject some valid
	// addresses, such as a list of hosts.
	urlParts          = regexp.MustCompile(`(?s)^(postgres(?:ql)?://(?:[^@/]*@)?[^/?]*)[^?]*(.*)`)
	databaseParameter = regexp.MustCompile(`([?&](?:dbname|database)=)[^&]*`)
)

// withDatabase returns address with another database. It changes the text and not a parsed configuration, because
// Case.Migrate may pass that text to a migration tool.
func withDatabase(address, name string) string {
	parts := urlParts.FindStringSubmatch(address)
	if parts == nil {
		return address + " dbname=" + name
	}
	return parts[1] + "/" + name + databaseParameter.ReplaceAllString(parts[2], "${1}"+name)
}
