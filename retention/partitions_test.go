package retention

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
)

func TestPartitioningScriptKeepsTheGrants(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	fill(t, db, "old", 20, 2*month)
	db.MustExec(t, "create role %s")
	t.Cleanup(func() { db.MustExec(t, "drop owned by %s; drop role %s") })
	db.Grant(t, "%s", pgrole.Union(pgrole.InboxGrants, pgrole.CleanerGrants))
	guide, err := os.ReadFile("../docs/scaling.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)## Hash partitions.*?```sql\n(.*?)```").FindStringSubmatch(string(guide))[1]
	_, err = db.Exec(t.Context(), strings.ReplaceAll(script, "ackafter", db.Schema))
	require.NoError(t, err)

	asRole := withSetting(t, db, "role", db.Schema)
	_, err = startWorker(t, asRole, day)
	require.NoError(t, err)
	require.Equal(t, 20, rows(t, cleaner(t, asRole, Config{Keep: month}).Clean)[inboxTable])
}
