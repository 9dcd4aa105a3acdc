package sequence_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/sequence"
)

func TestDetectsAndRepairs(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	const (
		insert  = "insert into %s.queue default values"
		alter   = "alter table %s.queue alter seq "
		restart = alter + "restart with "
	)
	for _, tt := range []struct {
		name  string
		steps []string
		want  string
	}{
		{"unused", []string{restart + "1"}, ""},
		{"restarted just above the rows", []string{insert, insert, restart + "3"}, ""},
		{"restarted at the last row", []string{insert, restart + "1"}, "fell behind"},
		{"far behind", []string{restart + "500", insert, insert, restart + "1", insert, insert}, "fell behind"},
		{"old and new values overlap", []string{insert, insert, insert, restart + "1", insert, insert}, "fell behind"},
		{"caught up by itself", []string{restart + "2", insert, restart + "1", insert, insert, insert}, "fell behind"},
		{"advanced without renumbering", []string{restart + "500", insert, restart + "1", insert, restart + "501"}, "fell behind"},
		{"advanced before any insert", []string{restart + "500", insert, restart + "1", restart + "501", insert}, ""},
		{"cached", []string{alter + "set cache 20", restart + "21", insert, restart + "1", insert}, "cache of 20"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db.MustExec(t, `drop table if exists %s.queue;
				create table %s.queue (seq int8 generated always as identity, at timestamptz default now())`)
			m := sequence.Monitor{Column: sequence.Column{Schema: db.Schema, Table: "queue", Name: "seq", InsertedAt: "at"}}
			run := func(steps ...string) (err error) {
				for _, sql := range steps {
					db.MustExec(t, sql)
					m.Invalidate()
					err = m.Check(t.Context(), db)
				}
				return err
			}
			err := run(tt.steps...)
			if tt.want != "" {
				require.ErrorIs(t, err, sequence.ErrOutOfOrder)
				require.ErrorContains(t, err, tt.want)
				_, repair, _ := strings.Cut(err.Error(), "run: ")
				require.NotContains(t, repair, `"`)
				err = run(insert, repair, insert)
			}
			require.NoError(t, err)
			require.Zero(t, db.Int(t, "select count(*) from %s.queue a, %s.queue b where a.at < b.at and a.seq >= b.seq"))
		})
	}
}
