package gormtx_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/inbox/gormtx"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	// Nothing stops the goroutine of the cache that GORM makes for PrepareStmt.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("gorm.io/gorm/internal/lru.NewLRU[...].func1"))
}

// note has no hook and no association.
type note struct {
	ID   int64
	Text string
}

// reviewedNote refuses the text "refused" after its row was inserted.
type reviewedNote note

var errRefused = errors.New("refused")

func (reviewedNote) TableName() string { return "notes" }

func (n *reviewedNote) AfterSave(*gorm.DB) error {
	if n.Text == "refused" {
		return errRefused
	}
	return nil
}

// thread is a note with replies.
type thread struct {
	ID      int64
	Text    string
	Replies []reply
}

func (thread) TableName() string { return "notes" }

type reply struct{ ID, ThreadID, Stars int64 }

// fixture has a service's own GORM handle, and an inbox on the same tables.
type fixture struct {
	*pgtest.DB
	t          testing.TB
	url        string
	pool       *pgxpool.Pool
	own        *gorm.DB
	orm        *gormtx.DB
	inbox      *inbox.Inbox
	statements statementLog // of the handlers
}

func newFixture(t testing.TB, cfg gorm.Config) *fixture {
	f := &fixture{DB: pgtest.New(t), t: t}
	f.MustExec(t, `create table %s.notes (id bigserial primary key, text text);
create table %s.replies (id bigserial, thread_id bigint, stars bigint check (stars <= 5), primary key (id))`)
	address, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	query := address.Query()
	query.Set("search_path", f.Schema)
	address.RawQuery = query.Encode() + "&TimeZone=Asia/Shanghai" // GORM's driver does not unescape it
	f.url = address.String()

	poolConfig, err := pgxpool.ParseConfig(f.url)
	require.NoError(t, err)
	poolConfig.ConnConfig.Tracer = &f.statements
	f.pool, err = pgxpool.NewWithConfig(t.Context(), poolConfig)
	require.NoError(t, err)
	t.Cleanup(f.pool.Close)
	f.inbox, err = inbox.NewWithConfig(f.pool, inbox.Config{Schema: f.Schema})
	require.NoError(t, err)

	cfg.Logger = logger.Discard
	f.own, err = gorm.Open(postgres.Open(f.url), &cfg)
	require.NoError(t, err)
	handle, err := f.own.DB()
	require.NoError(t, err)
	t.Cleanup(func() { _ = handle.Close() })
	f.orm, err = gormtx.New(t.Context(), f.own, f.pool)
	require.NoError(t, err)
	return f
}

// attempt makes one attempt at a new message.
func (f *fixture) attempt(handle func(context.Context, pgx.Tx) error) error {
	ms := []*consumer.Message{{ID: rand.Text()}}
	_, err := f.inbox.Process(f.t.Context(), "notes", ms, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
		return handle(ctx, tx)
	})
	return err
}

// handle runs code in a handler.
func (f *fixture) handle(code func(*gorm.DB) error) error {
	return f.attempt(func(ctx context.Context, tx pgx.Tx) error { return f.orm.Run(ctx, tx, code) })
}

// takeNotes deletes all notes, and returns their texts.
func (f *fixture) takeNotes() string {
	var texts string
	const take = `with taken as (delete from notes returning *) select coalesce(string_agg(text, ' ' order by text), '') from taken`
	require.NoError(f.t, f.pool.QueryRow(f.t.Context(), take).Scan(&texts))
	return texts
}

// statementLog is a pgx.QueryTracer.
type statementLog struct {
	mu    sync.Mutex
	texts []string
}

func (l *statementLog) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.texts = append(l.texts, data.SQL)
	return ctx
}

func (*statementLog) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func (l *statementLog) count(prefix string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, text := range l.texts {
		if strings.HasPrefix(text, prefix) {
			n++
		}
	}
	return n
}
