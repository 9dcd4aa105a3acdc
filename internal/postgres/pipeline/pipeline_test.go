package pipeline_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func connect(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), pgtest.URL(t))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func TestSendStopsAtFirstError(t *testing.T) {
	t.Parallel()
	conn := connect(t)
	for _, prepare := range []bool{false, true} {
		for failing := range 3 {
			p, rows := pipeline.New(), 0
			for i := range 3 {
				p.Add("select 1 / $1::text::int", strconv.Itoa(i-failing)).OnRow = func([][]byte) { rows++ }
			}
			require.Equal(t, "22012", pgerr.Code(p.Send(t.Context(), conn, prepare)))
			require.True(t, p.Sent)
			require.Equal(t, failing, p.Completed)
			require.Equal(t, failing, rows)
		}
	}
}

func TestFailedPrepareSendsNothing(t *testing.T) {
	t.Parallel()
	conn, p := connect(t), pipeline.New()
	p.Add("begin")
	p.Add("not SQL")
	require.Error(t, p.Send(t.Context(), conn, true))
	require.False(t, p.Sent)
	require.EqualValues(t, 'I', conn.PgConn().TxStatus())
}

func TestParametersAndCommit(t *testing.T) {
	t.Parallel()
	var got string
	p := pipeline.New()
	p.Add("begin")
	p.Add("select concat($1::text[], $2::text[], $3::bytea[], $4::bytea is null)",
		[]string{"ä", ""}, []string{}, [][]byte{{1}, {}}, []byte{}).OnRow = func(values [][]byte) { got = string(values[0]) }
	p.AddCommit("commit")
	require.NoError(t, p.Send(t.Context(), connect(t), true))
	require.Equal(t, `{ä,""}{}{"\\x01",NULL}t`, got)
	require.Equal(t, 2, p.CommitIndex)
	require.Equal(t, "COMMIT", p.CommitTag.String())
}
