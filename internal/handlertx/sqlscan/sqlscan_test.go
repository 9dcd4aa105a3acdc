package sqlscan

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func TestClassification(t *testing.T) {
	t.Parallel()
	type result struct{ controls, ends, affectsBatch bool }
	for query, want := range map[string]result{
		"":                                    {},
		"update vendors set committed = true": {},
		"select case when true then 1 end;":   {},
		"select transaction_id from payments": {},
		"call commit_order(1)":                {affectsBatch: true},
		"commit_tx":                           {true, true, true},
		"set transaction read only":           {controls: true},
		"select 1; end":                       {controls: true, affectsBatch: true},
		"rollback work to a":                  {controls: true, affectsBatch: true},
		"prepare p as select 1":               {controls: true, affectsBatch: true},
		"/* unclosed commit":                  {controls: true, affectsBatch: true},
		"; /* a /* b */ */ COMMIT":            {true, true, true},
		"-- a\rrollback and chain":            {true, true, true},
		"prepare transaction 'p'":             {true, true, true},
	} {
		require.Equal(t, want, result{ControlsTransaction(query, nil), EndsTransaction(query), MayAffectBatch(query, nil)}, query)
	}
}

func TestOnlyUnknownRewritersAreSuspected(t *testing.T) {
	t.Parallel()
	require.False(t, ControlsTransaction("select", []any{pgx.NamedArgs{}}))
	require.True(t, ControlsTransaction("select", []any{struct{ pgx.QueryRewriter }{}}))
}

func TestNamesOfPreparedStatements(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"end_trial", "commit order", "abort-job", "rollback_order", "insert_transaction"} {
		require.False(t, ControlsTransaction(name, []any{7}), name)
		require.False(t, ControlsTransaction(name, []any{pgx.QueryResultFormats{}, 7}), name)
		require.True(t, ControlsTransaction(name, []any{pgx.QueryExecModeExec}), name)
		require.True(t, ControlsTransaction(name, []any{pgx.NamedArgs{}, 7}), name)
	}
	for _, sql := range []string{"prepare transaction $1", "select $1; commit", "rollback order"} {
		require.True(t, ControlsTransaction(sql, []any{"a"}), sql)
	}
}
