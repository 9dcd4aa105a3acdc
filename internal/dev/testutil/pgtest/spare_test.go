package pgtest

import (
	"context"
	"crypto/rand"
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/migrations"
)

// ownKind returns the migrations and a unique comment, so that no other test takes their spares.
func ownKind(t *testing.T) []migrationSet {
	comment := fstest.MapFS{"unique.up.sql": {Data: []byte("-- " + rand.Text())}}
	all := []migrationSet{migrations.SplitFS, migrations.SplitFeatureFS, func(string) (fs.FS, error) { return comment, nil }}
	conn, err := pgx.Connect(t.Context(), URL(t))
	require.NoError(t, err)
	t.Cleanup(func() {
		ctx := context.Background()
		defer conn.Close(ctx)
		require.NoError(t, dropSpares(ctx, conn, kindOf(migrationSQL(t, migrations.DefaultSchema, all)), 0))
	})
	return all
}

// use runs sql in a subtest with a schema of the given kind. It returns the schema's name and OID.
func use(t *testing.T, kind []migrationSet, sql string) (name string, oid int) {
	t.Run("earlier", func(t *testing.T) {
		db := newSchema(t, URL(t), kind...)
		db.MustExec(t, sql)
		name = db.Schema
		oid = db.oid(t)
	})
	return name, oid
}

func (db *DB) oid(t *testing.T) int { return db.Int(t, "select '%s'::regnamespace::oid::int8") }

func TestSpareIsLikeANewSchema(t *testing.T) {
	t.Parallel()
	kind := ownKind(t)
	const act = `insert into %s.operator_actions (actor, action, subscriber_id, message_id, note) values ('', '', '', '', '') returning id`
	name, oid := use(t, kind, act+`; insert into %s.processed_messages values ('billing', '1');
		create table %s.effects (id serial primary key); create view %s.seen as table %s.processed_messages;
		create function %s.one() returns int language sql as 'select 1'`)

	db := newSchema(t, URL(t), kind...)
	require.Equal(t, oid, db.oid(t), "the schema is reused")
	require.Zero(t, db.Int(t, "select pg_relation_size('%s.processed_messages')"))
	require.Equal(t, 1, db.Int(t, act))
	require.NoError(t, migrations.Check(t.Context(), db.Pool, db.Schema))
	db.MustExec(t, "create table %s.effects (); create table %s.seen (); create function %s.one() returns int language sql as 'select 1'")
	require.Zero(t, db.Int(t, "select count(*) from pg_proc where pronamespace = '%s'::regnamespace and strpos(prosrc, $1) > 0", name))

	_, err := db.Exec(t.Context(), "insert into "+name+".processed_messages values ('billing', '2')")
	require.ErrorContains(t, err, "does not exist", "an earlier test cannot write to it")
}

func TestChangedSchemaIsDropped(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"column":       "alter table %s.processed_messages alter payload_hash set storage plain",
		"index":        "drop index %s.failed_messages_due",
		"constraint":   "alter table %s.failed_messages drop constraint failed_messages_times",
		"trigger":      "alter table %s.failed_messages disable trigger describe_failure",
		"policy":       "create policy nothing on %s.outbox using (false)",
		"table grant":  "grant select on %s.outbox to public",
		"schema grant": "grant usage on schema %s to public",
		"function":     "alter function %s.describe_failure() security definer",
		"sequence":     "alter table %s.outbox alter seq set cache 10",
		"statistics":   "insert into %s.processed_messages values ('billing', '1'); analyze %s.processed_messages",
		"seeded row":   "update %s.features set needs_release = 'v9' where name = 'outbox'",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pool := Pool(t, URL(t))
			defer pool.Close()
			_, oid := use(t, ownKind(t), sql)
			require.Zero(t, (&DB{Pool: pool}).Int(t, "select count(*) from pg_namespace where oid = $1", oid))
		})
	}
}

func TestOtherMigrationsDoNotUseASpare(t *testing.T) {
	t.Parallel()
	kind := ownKind(t)
	_, oid := use(t, kind, "select")
	require.NotEqual(t, oid, newSchema(t, URL(t), ownKind(t)...).oid(t))
	require.Equal(t, oid, newSchema(t, URL(t), kind...).oid(t))
}
