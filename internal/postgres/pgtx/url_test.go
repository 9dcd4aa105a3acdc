package pgtx_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// connectError returns the error of parsing connString, or else of connecting with it. No host exists, so
// nothing is sent.
func connectError(t *testing.T, connString string) error {
	cfg, err := pgtx.ParseConfig(connString)
	if err != nil {
		return err
	}
	cfg.ConnConfig.LookupFunc = func(_ context.Context, host string) ([]string, error) {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	cfg.ConnConfig.DialFunc = func(_ context.Context, _, address string) (net.Conn, error) {
		return nil, fmt.Errorf("dial %s: no such socket", address)
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	defer pool.Close()
	return pool.Ping(t.Context())
}

func TestParseConfigNeverShowsThePassword(t *testing.T) {
	t.Parallel()
	formats := []string{
		"postgres://app:%s@localhost:5432/shop",
		"postgres://app:%s@localhost/shop?sslmode=disable",
		"postgresql://app:%s@localhost:5432",
		"postgres://app:%s@localhost",
		"postgres://app:%s@localhost?sslmode=disable",
		"postgres:///app:%s@localhost",
		"postgres://app:%s@localhost/shop?sslmode=sometimes",
		"postgresql+psycopg://app:%s@localhost/shop?sslmode=disable",
		" postgres://app:%s@localhost/shop?sslmode=disable",
		`"postgres://app:%s@localhost/shop"`,
		"host=localhost;user=app;password=%s",
		"user=app;password=%s",
		"postgres://localhost:5432?user=app&password=%s",
		"dbname=shop,password=%s",
		"postgres://localhost/shop&password=%s",
	}
	special := strings.Split(`@ / ? # : , % & = [ ' \ ;`+" `", " ")
	for _, format := range formats {
		for _, first := range special {
			for _, second := range special {
				for _, head := range []string{"zq1", "4711", "zq0@zq1", "4711?zq0.zq1"} {
					connString := fmt.Sprintf(format, head+first+"zq2"+second+"zq3")
					require.NotRegexp(t, "zq|4711", connectError(t, connString).Error(), connString)
				}
			}
		}
	}
}

func TestParseConfigAcceptsAnAtSignElsewhere(t *testing.T) {
	t.Parallel()
	for _, connString := range []string{
		"postgres://app%40server:p%40ss@localhost/shop",
		"postgres://app:secret@localhost:5432/shop@eu",
		"postgres://app:secret@localhost/shop@eu",
		"postgres://localhost:5432/shop?user=app@server&password=p@ss/word",
		"postgres://app:secret@localhost/shop?application_name=worker@host:1",
		"postgres://app:secret@localhost?application_name=worker@host",
		"postgres://app:secret@localhost/shop?lc_monetary=de_DE@euro",
		"postgres:///shop?host=/run/postgresql@15",
		"host=localhost user=app@server password='p@ss/w:rd' my.setting=1",
	} {
		_, err := pgtx.ParseConfig(connString)
		require.NoError(t, err, connString)
	}
}

func TestAmbiguousURLWithAnUnknownHostIsAConfigurationError(t *testing.T) {
	t.Parallel()
	err := connectError(t, "postgres://app:a@b/c@localhost")
	require.ErrorContains(t, err, "%40")
	require.True(t, pgerr.IsConfig(err))
	require.ErrorContains(t, connectError(t, "postgres://app:a@b/c%40d"), "lookup b: no such host")
}

func TestAmbiguousURLConnects(t *testing.T) {
	t.Parallel()
	u, err := url.Parse(pgtest.URL(t))
	require.NoError(t, err)
	u.RawQuery = strings.TrimPrefix(u.RawQuery+"&shop.owner=ann@example.com", "&")
	cfg, err := pgtx.ParseConfig(u.String())
	require.NoError(t, err)
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	defer pool.Close()
	var owner string
	require.NoError(t, pool.QueryRow(t.Context(), "show shop.owner").Scan(&owner))
	require.Equal(t, "ann@example.com", owner)
}

func TestParseConfigNamesTheFaultySetting(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"sslmode", "pool_max_conns", "connect_timeout", "target_session_attrs", "default_query_exec_mode"} {
		require.ErrorContains(t, connectError(t, "postgres://localhost/shop?"+setting+"=wrong"), "check "+setting)
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add("p@ss/w?rd")
	f.Fuzz(func(t *testing.T, password string) {
		if password == "" || strings.ContainsRune(password, 0) {
			t.Skip("not a password")
		}
		u := url.URL{Scheme: "postgres", User: url.UserPassword("app", password), Host: "localhost", Path: "/shop"}
		cfg, err := pgtx.ParseConfig(u.String())
		require.NoError(t, err)
		require.Equal(t, password, cfg.ConnConfig.Password)
	})
}
