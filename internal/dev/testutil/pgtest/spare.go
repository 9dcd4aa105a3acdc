package pgtest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

const (
	sparePrefix = "test_spare_"
	maxSpares   = 32
)

// sparesSQL lists the spares whose names start with $1, the most recently used first.
const sparesSQL = `select nspname::text from pg_namespace where starts_with(nspname, $1) order by age(xmin)`

const (
	// baselineSQL reads the baseline of the schema $1.
	baselineSQL = `select obj_description($1::text::regnamespace, 'pg_namespace')::json`
	// functionsSQL redefines those of the functions $1 whose bodies mention the earlier schema name $2, for the name $3.
	functionsSQL = `select replace(pg_get_functiondef(oid), $2::text, $3::text) from pg_proc where oid = any ($1::oid[]) and strpos(prosrc, $2::text) > 0`
	// resetCountersSQL also keeps autovacuum from analyzing a spare.
	resetCountersSQL = `select count(pg_stat_reset_single_table_counters(oid)) from unnest($1::oid[]) oid`
)

var errChanged = errors.New("the test has changed the schema")

// schema is the schema of one test.
type schema struct {
	name     string
	kind     string    // identifies the migrations, and the way that a baseline describes them
	baseline *baseline // nil if the schema is not to be reused
}

func kindOf(migrationSQL string) string {
	sum := sha256.Sum256([]byte(migrationSQL + catalogSQL))
	return fmt.Sprintf("%x", sum[:8])
}

// takeSpare gives s.name to a spare of the same kind, and reports whether there was one.
func (s *schema) takeSpare(ctx context.Context, conn *pgx.Conn) bool {
	// After an error the caller creates the schema, which reports any lasting problem.
	spares, _ := collect[string](ctx, conn, sparesSQL, sparePrefix+s.kind)
	for _, spare := range spares {
		if pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return s.adopt(ctx, conn, spare) }) == nil {
			return true
		}
	}
	return false
}

func (s *schema) adopt(ctx context.Context, conn *pgx.Conn, spare string) error {
	if err := rename(ctx, conn, spare, s.name); err != nil {
		return err
	}
	if err := conn.QueryRow(ctx, baselineSQL, pgx.QueryExecModeExec, s.name).Scan(&s.baseline); err != nil {
		return err
	}
	functions, err := collect[string](ctx, conn, functionsSQL, s.baseline.Members, s.baseline.Schema, s.name)
	if err != nil {
		return err
	}
	s.baseline.Schema = s.name
	if _, err := conn.Exec(ctx, "set local check_function_bodies = off;"+strings.Join(functions, ";")); err != nil {
		return err
	}
	// The sessions of the earlier test may have reported their counts after its end.
	_, err = collect[int64](ctx, conn, resetCountersSQL, s.baseline.Members)
	return err
}

// release turns the schema into a spare, or else drops it. It uses a new connection, because the
// test may have closed its pool or changed the settings of its sessions.
func (s *schema) release(config *pgx.ConnConfig) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return // a server that the test has stopped has nothing to clean
	}
	defer conn.Close(ctx)
	if s.baseline != nil && s.makeSpare(ctx, conn) == nil {
		_ = dropSpares(ctx, conn, "", maxSpares) // the next release tries again
		return
	}
	_, _ = conn.Exec(ctx, "drop schema if exists "+s.name+" cascade")
}

// makeSpare empties and renames the schema in one transaction. A statement that waits for one of
// its locks looks up the table again afterwards, and fails.
func (s *schema) makeSpare(ctx context.Context, conn *pgx.Conn) error {
	return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
		if err := s.baseline.restore(ctx, conn); err != nil {
			return err
		}
		if _, err := collect[int64](ctx, conn, resetCountersSQL, s.baseline.Members); err != nil {
			return err
		}
		return rename(ctx, conn, s.name, sparePrefix+s.kind+"_"+randomSuffix())
	})
}

// DropSpares drops the spare schemas in the database at url. Tests may run meanwhile.
func DropSpares(ctx context.Context, url string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return dropSpares(ctx, conn, "", 0)
}

// dropSpares drops all but the keep most recently used spares of a kind. An empty kind matches all.
func dropSpares(ctx context.Context, conn *pgx.Conn, kind string, keep int) error {
	spares, err := collect[string](ctx, conn, sparesSQL, sparePrefix+kind)
	if err != nil {
		return err
	}
	for _, spare := range spares[min(keep, len(spares)):] {
		// DROP SCHEMA alone could drop a spare that a test has just taken.
		name := newName()
		if rename(ctx, conn, spare, name) != nil {
			continue
		}
		if _, err := conn.Exec(ctx, "drop schema "+name+" cascade"); err != nil {
			return err
		}
	}
	return nil
}

// rename renames a schema. Of several sessions that rename the same schema, only one succeeds.
func rename(ctx context.Context, conn *pgx.Conn, from, to string) error {
	_, err := conn.Exec(ctx, "alter schema "+from+" rename to "+to)
	return err
}

// collect returns the values of a query with one column. It leaves no prepared statement in the session.
func collect[T any](ctx context.Context, conn *pgx.Conn, sql string, args ...any) ([]T, error) {
	rows, _ := conn.Query(ctx, sql, append([]any{pgx.QueryExecModeExec}, args...)...)
	return pgx.CollectRows(rows, pgx.RowTo[T])
}
