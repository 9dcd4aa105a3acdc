package ui_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/ui"
)

// stall is a tracer that delays each query that contains its text until the query's deadline.
type stall string

func (s stall) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if strings.Contains(query.SQL, string(s)) {
		<-ctx.Done()
	}
	return ctx
}

func (stall) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestSlowPartNamesItsCommand(t *testing.T) {
	s := openSite(t)
	s.fail("m1", "{}")
	for _, c := range []struct {
		path    string
		slow    stall
		code    int
		command string
		rest    string
	}{
		{"requests", "as users_known", 200, "steps orphans", "No request is pending"},
		{"requests", "as accepted", 200, "requests status", "No completed call is left"},
		{"outbox", "as written", 200, "outbox waiting", "No event is scheduled"},
		{"", ".workers", 200, "status", ">m1</a>"},
		{"", "as example", 200, "failures groups", "Open the overview"},
		{"", "begin", 504, "failures groups", "The database timed out"},
		{"stale", "as last_seen", 504, "stale", "The database timed out"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg, err := pgxpool.ParseConfig(pgtest.URL(t))
			require.NoError(t, err)
			cfg.ConnConfig.Tracer = c.slow
			pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
			require.NoError(t, err)
			defer pool.Close()
			handler, err := ui.New(pool, ui.Config{Schema: s.Schema})
			require.NoError(t, err)

			page := (&site{t: t, handler: handler}).get(c.code, c.path)
			require.Contains(t, page, "<code>ackafter "+c.command+" --schema "+s.Schema+"</code> to see it")
			require.Contains(t, page, c.rest)
			require.NotContains(t, page, "No message is set aside")
		})
	}
}
