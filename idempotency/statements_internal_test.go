package idempotency

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/sqlfile"
)

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	f := sqlfile.New(db)

	sql := newStatements(Config{Schema: db.Schema}.withDefaults())
	f.Add("begin", sql.begin)
	f.AddVariant("begin", "serializable", newStatements(Config{Isolation: pgx.Serializable}).begin)
	f.Add("claim", sql.claim)
	f.Add("lookup", sql.lookup)
	f.Add("store", sql.store)
	f.Add("finish", sql.finish)
	f.Add("setRolledBack", sql.setRolledBack)
	f.Add("resume", sqlResume)

	f.Check(t)
}
