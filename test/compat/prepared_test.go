package compat

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// The previous release cannot run these commands. It keeps them and their steps, so that this one prepares none again.
//
// Guarantee: D8.
func TestPreparedCommandsSurviveARollback(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	old, oldCLI := buildPrevious(t, "./testdata/unprepared"), buildPrevious(t, "./cmd/ackafter")
	current := subprocess.Build(t, ".", "./testdata/prepared")
	const retryNow = "update %s.failed_messages set next_attempt_at = now()"

	run(t, db, current, "write", db.Schema)
	db.MustExec(t, retryNow)
	cmd := exec.Command(old, db.Schema)
	cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t))
	replica := subprocess.Start(t, cmd)
	poll.Equal(t, "the commands that the previous release has tried", 4, func() int {
		return db.Int(t, "select count(*) from %s.failed_messages where strpos(error, 'does not declare') > 0")
	})
	replica.Stop()
	require.Contains(t, run(t, db, oldCLI, "steps", "--json"), "pay-unanswered")

	db.MustExec(t, retryNow)
	require.Equal(t, readFile(t, "testdata/prepared/resumed.txt"), run(t, db, current, "resume", db.Schema))
}
