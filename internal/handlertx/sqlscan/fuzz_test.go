package sqlscan

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// vocabulary holds SQL fragments that can end a transaction or disguise that.
var vocabulary = []string{
	" ", ";", "\n", "commit", "end", "abort", "rollback", "begin", "start transaction", "work", "transaction", "to", "and chain",
	"savepoint own", "savepoint earlier", "to savepoint earlier", "to own", "release own", "select 1", "select 'commit'", "set transaction read only", "read only",
	"isolation level serializable", "set transaction_read_only = on", "select set_config('transaction_read_only', 'on', true)",
	"set default_transaction_read_only = on", "do $$ begin commit; end $$", "do 'begin rollback; end'", "prepare p as select 1", "execute p",
	"prepare transaction 'p'", "case when true then 1 end", "/*", "*/", "--", "'", "\"", "$$", "E'", "\\", "\r", "\t", "\f", "\v", "set local search_path = ''",
	"with a as (select 1) ", " as transaction_id", " as commit_sha", "call p()", "lock pg_catalog.pg_am in access share mode", "_tx",
}

// sqlOf maps small bytes to vocabulary entries and keeps other bytes.
func sqlOf(data []byte) string {
	var sql strings.Builder
	for _, b := range data {
		if int(b) < len(vocabulary) {
			sql.WriteString(vocabulary[b])
		} else {
			sql.WriteByte(b)
		}
	}
	return sql.String()
}

// dataOf is the inverse of sqlOf.
func dataOf(words ...string) (data []byte) {
	for _, word := range words {
		for i, w := range vocabulary {
			if w == word {
				data = append(data, byte(i))
			}
		}
	}
	return data
}

// FuzzControl compares the scanner with a real server. SQL that ends a transaction, undoes earlier work or
// affects a chained transaction must be detected, and EndsTransaction must have no false positives.
func FuzzControl(f *testing.F) {
	for _, word := range vocabulary {
		f.Add(dataOf(word))
		f.Add(dataOf("select 1", ";", word))
		f.Add(dataOf("/*", word, "*/", "end"))
		f.Add(dataOf("rollback", word, "to savepoint earlier"))
		f.Add(dataOf("--", word, "\r", "commit"))
		f.Add(dataOf(word, "abort", ";", "begin"))
	}
	db := pgtest.New(f)
	db.MustExec(f, "create table %s.marks (n bigint)")
	server := &controlled{schema: db.Schema}
	for _, conn := range []**pgx.Conn{&server.conn, &server.other} {
		c, err := db.Acquire(context.Background())
		require.NoError(f, err)
		f.Cleanup(c.Release)
		*conn = c.Conn()
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		sql := sqlOf(data)
		if len(sql) > 1000 || strings.Contains(sql, "\x00") {
			return // NUL would truncate the query
		}
		became := server.try(t, sql)
		if (became.ended || became.undone || became.inherited) && !ControlsTransaction(sql, nil) {
			t.Errorf("%q passes unseen: %+v", sql, became)
		}
		if (became.ended || became.undone) && !EndsTransaction(sql) && !MayAffectBatch(sql, nil) {
			t.Errorf("%q is sent in a batch: %+v", sql, became)
		}
		if EndsTransaction(sql) && became.err == nil && !became.ended {
			t.Errorf("%q is refused, and would not have ended the transaction", sql)
		}
	})
}

// controlled is a server that SQL is tried on.
type controlled struct {
	schema      string
	conn, other *pgx.Conn
	n           int64
}

// outcome is what SQL has done to a transaction.
type outcome struct {
	ended     bool // the transaction ended
	undone    bool // earlier work was rolled back
	inherited bool // the chained transaction has other settings
	err       error
}

// try runs sql after a savepoint, as a later handler of a batch would.
func (c *controlled) try(t *testing.T, sql string) (o outcome) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	run := func(sql string) {
		t.Helper()
		_, err := c.conn.PgConn().Exec(ctx, sql).ReadAll()
		require.NoError(t, err, sql)
	}
	ask := func(conn *pgx.Conn, sql string, answers ...any) {
		t.Helper()
		require.NoError(t, conn.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(answers...))
	}
	c.n++
	there := fmt.Sprintf("exists (select from %s.marks where n = %d)", c.schema, c.n)
	run(fmt.Sprintf("begin; savepoint earlier; insert into %s.marks values (%d); savepoint own", c.schema, c.n))
	var before, now, readOnly, isolation string
	var kept, committed bool
	ask(c.conn, "select pg_current_xact_id()::text", &before)

	_, o.err = c.conn.PgConn().Exec(ctx, sql).ReadAll()
	switch c.conn.PgConn().TxStatus() {
	case 'I':
		o.ended = true
	case 'T':
		ask(c.conn, "select coalesce(pg_current_xact_id_if_assigned()::text, ''), "+there, &now, &kept)
		o.ended, o.undone = now != before, !kept
		run("commit and chain")
		ask(c.conn, "select current_setting('transaction_read_only'), current_setting('transaction_isolation')", &readOnly, &isolation)
		o.inherited = readOnly != "off" || isolation != "read committed"
	default: // nothing can be committed any more, but something may have been
		ask(c.other, "select "+there, &committed)
		o.ended = committed
	}
	run("rollback")
	run("discard all")
	return o
}
