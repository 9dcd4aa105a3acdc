package migrations

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// tern keeps its own version in public.schema_version unless told otherwise.
func TestAVersionTableOfAnotherToolIsNotOurs(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1", "2", "7"} {
		pool, schema := connect(t), newSchema(t, "foreign_")
		run(t, pool, "create schema "+quote(schema))
		run(t, pool, "create table "+quote(schema, "schema_version")+" (version int4 not null)")
		run(t, pool, "insert into "+quote(schema, "schema_version")+" values ("+version+")")

		require.ErrorIs(t, Check(testContext(t), pool, schema), ErrOutdated, version)
		err := Apply(testContext(t), pool, Config{Schema: schema})
		require.ErrorContains(t, err, "not from these migrations", version)
	}
}

func TestSchemaOnlyDumpIsNamedWithItsRemedy(t *testing.T) {
	t.Parallel()
	ctx, pool := testContext(t), connect(t)
	original, schema := applied(t, pool, "original_"), applied(t, pool, "dumped_")
	run(t, pool, "truncate "+quote(schema, "schema_version")+", "+quote(schema, "features"))

	_, startErr := Start(ctx, pool, Config{Schema: schema})
	checkErr := Check(ctx, pool, schema)
	require.ErrorIs(t, checkErr, ErrOutdated)
	for _, err := range []error{startErr, checkErr, Apply(ctx, pool, Config{Schema: schema})} {
		require.Regexp(t, "--schema-only.*--exclude-schema", err)
		require.False(t, pgerr.IsTransient(err), "an app would wait for it to end")
	}

	for _, table := range []string{"schema_version", "features"} {
		run(t, pool, "insert into "+quote(schema, table)+" select * from "+quote(original, table))
	}
	require.NoError(t, Apply(ctx, pool, Config{Schema: schema}))
	require.NoError(t, Check(ctx, pool, schema))
}
