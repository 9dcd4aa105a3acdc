package pgtx_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// shown returns the text of a parse error, or else all that a connection error can show. Nothing connects.
func shown(connString string) string {
	cfg, err := pgtx.ParseConfig(connString)
	if err != nil {
		return err.Error()
	}
	c := cfg.ConnConfig
	text := fmt.Sprint(c.Host, " ", c.Port, " ", c.User, " ", c.Database, " ", c.RuntimeParams)
	for _, fallback := range c.Fallbacks {
		text += " " + fallback.Host
	}
	return text
}

func TestParseConfigNeverShowsThePassword(t *testing.T) {
	t.Parallel()
	formats := []string{
		"postgres://app:%s@localhost:5432/shop",
		"postgres://app:%s@localhost/shop?sslmode=disable",
		"postgresql://app:%s@localhost:5432",
		"postgres://app:%s@localhost/shop?sslmode=sometimes",
		"postgresql+psycopg://app:%s@localhost/shop?sslmode=disable",
		" postgres://app:%s@localhost/shop?sslmode=disable",
		`"postgres://app:%s@localhost/shop"`,
		"host=localhost;user=app;password=%s",
	}
	special := strings.Split(`@ / ? # : , % & = [ ' \ ;`+" `", " ")
	for _, format := range formats {
		for _, first := range special {
			for _, second := range special {
				for _, head := range []string{"zq1", "4711"} {
					connString := fmt.Sprintf(format, head+first+"zq2"+second+"zq3")
					require.NotRegexp(t, "zq|4711", shown(connString), connString)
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
		"postgres:///shop?host=/run/postgresql@15",
		"host=localhost user=app@server password='p@ss/w:rd' my.setting=1",
	} {
		_, err := pgtx.ParseConfig(connString)
		require.NoError(t, err, connString)
	}
}

func TestParseConfigNamesTheFaultySetting(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"sslmode", "pool_max_conns", "connect_timeout", "target_session_attrs", "default_query_exec_mode"} {
		require.Contains(t, shown("postgres://localhost/shop?"+setting+"=wrong"), "check "+setting)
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
