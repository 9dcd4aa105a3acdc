package pgrole_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
)

func TestCatalogDescribesTablesForTheCurrentRole(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), pgtest.New(t)
	tx, err := db.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(ctx) }()
	_, err = tx.Exec(ctx, db.SQL(`create role %s; grant select, update (type) on %s.outbox to %s;
		alter table %s.steps enable row level security; set local role %s`))
	require.NoError(t, err)

	c, err := pgrole.ReadCatalog(ctx, tx, db.Schema, "outbox", "steps", "absent")
	require.NoError(t, err, "the role may not even use the schema")
	assert.True(t, c.HasTable("steps"))
	assert.False(t, c.HasTable("absent"))
	assert.True(t, c.HasColumn("outbox", "payload"))
	assert.False(t, c.HasColumn("steps", "payload"))
	assert.True(t, c.Allows(pgrole.Grants{"outbox": "select, select (id), update (type)"}))
	assert.False(t, c.Can("update", "outbox"))
	assert.False(t, c.Can("update (id)", "outbox"))
	assert.False(t, c.Can("select", "steps"))
	assert.True(t, c.Filtered("steps"))
	assert.False(t, c.Filtered("outbox"))
	assert.ErrorContains(t, c.Check(pgrole.Grants{"outbox": "select"}), db.SQL("grant usage on schema %s to %s;"))

	c, err = pgrole.ReadCatalog(ctx, tx, "absent", "outbox")
	require.NoError(t, err)
	assert.False(t, c.HasTable("outbox"))
}

func TestComponentsCoverEveryTable(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), pgtest.New(t)
	var all []pgrole.Grants
	for _, c := range pgrole.Components() {
		all = append(all, c.Required...)
		for _, g := range c.Optional {
			all = append(all, g)
		}
	}
	listed := pgrole.Union(all...)
	require.NoError(t, pgrole.CheckPrivileges(ctx, db, db.Schema, listed), "a listed table does not exist")

	rows, _ := db.Query(ctx, `select relname::text from pg_class
		where relnamespace = $1::text::regnamespace and relkind = 'r' and not has_table_privilege('public', oid, 'select')`, db.Schema)
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	assert.Subset(t, listed.Tables(), tables, "add the new table to grants.go")
}

func TestCheckPrivilegesListsTheGrantsToRun(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), pgtest.New(t)
	tx, err := db.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(ctx) }()
	asOwner := func(sql string) {
		_, err := tx.Exec(ctx, db.SQL("reset role; "+sql+"; set local role %s"))
		require.NoError(t, err)
	}
	asOwner("create role %s; grant usage on schema %s to %s; grant update (type) on %s.outbox to %s")
	needed := pgrole.Grants{"outbox": "select, update, delete", "outbox_seq_seq": "select"}
	const grants = "grant select, delete on %s.outbox to %s; grant select on %s.outbox_seq_seq to %s;"

	err = pgrole.CheckPrivileges(ctx, tx, db.Schema, needed)
	require.ErrorIs(t, err, pgrole.ErrPrivileges)
	require.ErrorContains(t, err, db.SQL(grants))
	asOwner(grants)
	require.NoError(t, pgrole.CheckPrivileges(ctx, tx, db.Schema, needed))
	require.ErrorContains(t, pgrole.CheckPrivileges(ctx, tx, db.Schema, pgrole.Grants{"absent": "select"}), "ackafter migrate")
}
