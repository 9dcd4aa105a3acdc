package checks_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestBothKitsWarnOfATableOutsideTheTest(t *testing.T) {
	handle := func(ctx context.Context, s shop) error {
		return errors.Join(s.exec(ctx, "insert into public.jobs select from public.plans"), s.exec(ctx, "insert into notes values ('a')"),
			s.exec(ctx, "create temporary table seen (n int) on commit drop; insert into seen values (1)"))
	}
	userTest(t, noFaults, func() {
		message, request := consumerCase(t, wrong, []pair{{name: "job", handle: handle}}, "a"), requestCase(t, wrong, handle)
		message.Setup += "; create table if not exists public.jobs (); create table if not exists public.plans ()"
		message.DatabaseURL = exampletest.Database(t, pgtest.URL(t))
		request.DatabaseURL = message.DatabaseURL
		consumertest.Run(t, message)
		idempotencytest.Run(t, request)
	}).require(t, true, "outside_table:public.jobs", "outside_table:public.jobs")
}

func TestTemplateWatchesEverySchema(t *testing.T) {
	r := userTest(t, noFaults, func() {
		c := requestCase(t, wrong, func(ctx context.Context, s shop) error {
			_, err := s.pool.Exec(ctx, "insert into audit.notes default values")
			return errors.Join(s.exec(ctx, "insert into public.notes values ('a')"), err)
		})
		c.Template = "template0"
		c.Setup += "; create schema audit; create table audit.notes ()"
		idempotencytest.Run(t, c)
	})
	r.require(t, false)
	require.Contains(t, r.output, `list "audit.notes" in Case.Ignore`)
}

// pgx reads the appended name of the copy as the value of application_name, so it connects to the user's database.
// A pooler can have the same effect.
func TestTemplateStopsIfItReachesAnotherDatabase(t *testing.T) {
	r := userTest(t, noFaults, func() {
		server, err := pgx.ParseConfig(pgtest.URL(t))
		require.NoError(t, err)
		c := requestCase(t, right, payInRequest)
		c.DatabaseURL = fmt.Sprintf("host=%s port=%d user=%s password='%s' dbname=%s application_name=",
			server.Host, server.Port, server.User, server.Password, server.Database)
		c.Template = "template0"
		c.Migrate = func(context.Context, *pgxpool.Pool) error { return errors.New("the migrations have begun") }
		idempotencytest.Run(t, c)
	})
	r.require(t, false)
	require.Contains(t, r.output, "has reached the database")
}
