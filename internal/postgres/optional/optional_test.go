package optional_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/postgres/optional"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}

func TestSwitchFollowsTheSchemaAndWarnsOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ remove, restore, remedy string }{
		"table":     {"alter table %s.notes rename to other", "alter table %s.other rename to notes", "ackafter migrate"},
		"column":    {"alter table %s.notes drop note", "alter table %s.notes add note text", "ackafter migrate"},
		"privilege": {"revoke update on %s.notes from %s", "grant update on %s.notes to %s", "grant update (note) on"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.WithoutFeatures(t)
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				conn, err := pgx.Connect(ctx, pgtest.URL(t))
				require.NoError(t, err)
				defer func() { _ = conn.Close(ctx) }() // rolls back the role
				asOwner := func(sql string) {
					_, err := conn.Exec(ctx, db.SQL("reset role; "+sql+"; set role %s"))
					require.NoError(t, err)
				}
				var logged bytes.Buffer
				notes := optional.NewSwitch(db.Schema, "taking notes", pgtx.Grants{"notes": "update (note)"})
				isOn := func() bool {
					on, err := notes.On(ctx, conn, slog.New(slog.NewTextHandler(&logged, nil)))
					require.NoError(t, err)
					return on
				}
				asOwner("begin; create role %s; create table %s.notes (note text); grant usage on schema %s to %s; grant update on %s.notes to %s")

				asOwner(c.remove)
				assert.False(t, isOn())
				time.Sleep(time.Minute)
				assert.False(t, isOn())
				assert.Equal(t, 1, strings.Count(logged.String(), "level=WARN"))
				assert.Contains(t, logged.String(), c.remedy)

				asOwner(c.restore)
				assert.False(t, isOn(), "the catalog is not read on every call")
				time.Sleep(10 * time.Second)
				assert.True(t, isOn())

				asOwner(c.remove + "; savepoint before")
				assert.True(t, isOn(), "a behavior that is on costs no query")
				_, err = conn.Exec(ctx, db.SQL("update %s.notes set note = ''"))
				notes.Observe(err)
				_, err = conn.Exec(ctx, db.SQL("rollback to before; set role %s"))
				require.NoError(t, err)
				assert.False(t, isOn())
				assert.Equal(t, 2, strings.Count(logged.String(), "level=WARN"))
			})
		})
	}
}
