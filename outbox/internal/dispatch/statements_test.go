package dispatch

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/sqlfile"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	f := sqlfile.New(db)

	scans := [scanKinds]string{inOrder: "in order", byTopics: "by topics", oneTopic: "one topic"}
	all := reflect.ValueOf(newStatements(Config{Pool: db.Pool, Schema: db.Schema}.withDefaults()))
	for i := range all.NumField() {
		name, field := all.Type().Field(i).Name, all.Field(i)
		if field.Kind() == reflect.String {
			f.Add(name, field.String())
			continue
		}
		for kind, scan := range scans {
			f.AddVariant(name, scan, field.Index(kind).String())
		}
	}
	f.Add("begin", pgtx.BeginWrite)
	f.Add("planner", plannerSQL)
	f.Add("now", "select now()")

	sent := sqlfile.NewRecorder(t, db)
	s := newStore(Config{Pool: sent.Pool, Schema: db.Schema}.withDefaults())
	require.NoError(t, s.outboxMonitor().Check(t.Context(), sent.Pool))
	f.Add("checkSequence", sent.Last(t, "last_value"))
	require.NoError(t, s.failedMonitor().Check(t.Context(), sent.Pool))
	f.Add("checkFailedSequence", sent.Last(t, "last_value"))

	f.Check(t)
}
