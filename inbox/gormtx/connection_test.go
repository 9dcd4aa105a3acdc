package gormtx_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/ackafter/ackafter/inbox/gormtx"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func open(t *testing.T, cfg postgres.Config) *gorm.DB {
	db, err := gorm.Open(postgres.New(cfg), &gorm.Config{Logger: logger.Discard})
	require.NoError(t, err)
	handle, err := db.DB()
	require.NoError(t, err)
	t.Cleanup(func() { _ = handle.Close() })
	return db
}

// elsewhere returns URLs on which the same statement would use other tables than on the fixture's.
func (f *fixture) elsewhere() []string {
	name := "gormtx_" + strings.ToLower(rand.Text())
	f.MustExec(f.t, "create database "+name+" template template0")
	f.t.Cleanup(func() { _, _ = f.Pool.Exec(context.Background(), "drop database "+name+" with (force)") })
	otherDatabase, err := url.Parse(f.url)
	require.NoError(f.t, err)
	otherDatabase.Path = "/" + name
	pool := pgtest.Pool(f.t, otherDatabase.String())
	defer pool.Close()
	_, err = pool.Exec(f.t.Context(), "create schema "+f.Schema)
	require.NoError(f.t, err)
	return []string{strings.Replace(f.url, "search_path="+f.Schema, "search_path=public", 1), otherDatabase.String()}
}

func TestNewRejectsOtherTables(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	for _, address := range f.elsewhere() {
		_, err := gormtx.New(t.Context(), open(t, postgres.Config{DSN: address}), f.pool)
		require.ErrorContains(t, err, "the same database and search_path")
	}
}

func TestPluginCannotChooseOtherTables(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	var chosen gorm.ConnPool
	require.NoError(t, f.own.Callback().Create().Before("*").Register("resolve", func(db *gorm.DB) { db.Statement.ConnPool = chosen }))
	ignoring := func(g *gorm.DB) error {
		_ = add(g, "a")
		return nil
	}
	for _, address := range f.elsewhere() {
		chosen = open(t, postgres.Config{DSN: address}).ConnPool
		require.ErrorContains(t, f.handle(ignoring), "a plugin sends this statement to")
		require.Empty(t, f.takeNotes())
	}
	chosen = open(t, postgres.Config{DSN: f.url}).ConnPool
	require.NoError(t, f.handle(ignoring))
	require.Equal(t, "a", f.takeNotes())
}

func TestTimeIsSentAsOnTheOwnHandle(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	early := time.Date(2030, 1, 2, 3, 4, 5, 6000, time.FixedZone("", 8*3600)) // the previous day in UTC
	const query = "select concat_ws(' | ', ?::date, ?::timestamp, ?::timestamptz)"
	for _, simple := range []bool{false, true} {
		own := open(t, postgres.Config{DSN: f.url, PreferSimpleProtocol: simple})
		for _, mode := range []string{"cache_statement", "exec"} {
			pool, err := pgxpool.New(t.Context(), f.url+"&default_query_exec_mode="+mode)
			require.NoError(t, err)
			t.Cleanup(pool.Close)
			orm, err := gormtx.New(t.Context(), own, pool)
			require.NoError(t, err)
			for _, args := range [][]any{
				{early, &early, early},
				{sql.NullTime{Time: early, Valid: true}, sql.NullTime{}, time.Time{}},
				{pgtype.Date{Time: early, Valid: true}, pgtype.Timestamp{Time: early, Valid: true}, pgtype.Timestamptz{Time: early, Valid: true}},
			} {
				var want, got string
				require.NoError(t, own.Raw(query, args...).Scan(&want).Error)
				require.NoError(t, pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
					return orm.Run(t.Context(), tx, func(g *gorm.DB) error { return g.Raw(query, args...).Scan(&got).Error })
				}))
				require.Equal(t, want, got, "simple: %v, mode: %s, %T", simple, mode, args[0])
			}
		}
	}
}
