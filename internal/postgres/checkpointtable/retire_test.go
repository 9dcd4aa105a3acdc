package checkpointtable_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/checkpointtable"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

func TestRetireRecordsOnlyAnUnrecordedRestore(t *testing.T) {
	t.Parallel()
	const (
		copied    = `'another server'`
		restarted = `'1 ' || pg_relation_filepath('%s.checkpoints')`
		current   = checkpointtable.ServerSQL
	)
	for name, c := range map[string]struct {
		retired, other string // the servers of two subscribers
		age            string
		recorded       int
	}{
		"an ordinary day":             {current, current, "1 hour", 0},
		"a restart":                   {restarted, "null", "0", 0},
		"a copy":                      {copied, "null", "1 hour", 1},
		"a copy that another has met": {copied, current, "1 hour", 0},
		"an abandoned checkpoint":     {copied, "null", "1 year", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			db.MustExec(t, `insert into %s.checkpoints (subscriber_id, server, compared_at, synchronous, group_id, topic, topic_id, partition)
select *, now() - $2::text::interval, true, 'shop', 'orders', '', 0
from (values ('reports', `+c.retired+`), ('billing', `+c.other+`)) servers where $1::text is not null`, checkpointtable.Name(db.Schema), c.age)

			require.NoError(t, checkpointtable.Retire(t.Context(), db.Pool, db.Schema, "reports"))
			require.Equal(t, c.recorded, db.Int(t, "select count(restored_at) from %s.checkpoints"))
		})
	}
}
