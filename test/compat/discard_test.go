package compat

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/subprocess"
)

// A discard records the message's place in its key in the column properties, which 0.15.0 does not know.
func TestDiscardsAreRestoredAndRunByEitherRelease(t *testing.T) {
	t.Parallel()
	type programs struct{ cli, worker string }
	dir := unpack(t, "b72cbe00")
	old := programs{subprocess.Build(t, dir, "./cmd/ackafter"), subprocess.Build(t, dir, "./testdata/worker")}
	current := programs{subprocess.Build(t, "../..", "./cmd/ackafter"), subprocess.Build(t, ".", "./testdata/worker")}

	for name, c := range map[string]struct {
		discards, restores, runs programs
		withMember               int // of the restored rows
	}{
		"0.15.0 restores and runs our rows":    {current, old, old, 3},
		"we run our rows that 0.15.0 restored": {current, old, current, 3},
		"we restore and run its rows":          {old, current, current, 0},
		"it runs the rows that we restored":    {current, current, old, 0},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.New(t)
			db.MustExec(t, "create table %s.effects (id text, body text, header text)")
			cli := func(p programs, line string) string {
				cmd := exec.CommandContext(t.Context(), p.cli, strings.Fields(line)...)
				cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t), "ACKAFTER_SCHEMA="+db.Schema)
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s: %s", line, out)
				return string(out)
			}
			failing := start(t, c.discards.worker, db)
			failing.do("deliver bad-3", "deliver bad-2", "deliver bad-1")
			failing.kill()
			db.MustExec(t, "update %s.failed_messages set message_key = 'order-7'")

			cli(c.discards, "failures discard --subscriber billing --note why --yes")
			cli(c.restores, "failures restore --subscriber billing --yes")
			require.Equal(t, c.withMember, db.Int(t, "select count(properties -> 'discard_sequence') from %s.failed_messages"))
			require.NotContains(t, cli(current, "failures export"), "discard_sequence")
			var order []string
			require.NoError(t, db.QueryRow(t.Context(), db.SQL("select array_agg(message_id order by sequence) from %s.failed_messages")).Scan(&order))
			require.Equal(t, []string{"bad-3", "bad-2", "bad-1"}, order)

			cli(c.restores, "failures retry --yes")
			start(t, c.runs.worker, db)
			poll.Until(t, "all retries", func() bool { return db.Int(t, "select count(*) from %s.failed_messages") == 0 })
			require.Equal(t, 3, db.Int(t, "select count(*) from %s.effects where body = id and header = id"))
		})
	}
}
