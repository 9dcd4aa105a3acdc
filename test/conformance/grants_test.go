package conformance

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/retention"
)

// grantsOf returns what `ackafter grants` prints for the components, apart from the version tables.
func grantsOf(components ...string) (grants pgrole.Grants) {
	for _, c := range pgrole.Components() {
		if slices.Contains(components, c.Name) {
			grants = pgrole.Union(grants, pgrole.Union(c.Required...))
		}
	}
	return grants
}

// fixtureWith returns a fixture whose role has exactly the given grants, and none through public.
func fixtureWith(t *testing.T, grants pgrole.Grants) *fixture {
	f := newFixture(t)
	f.exec("revoke all on all tables in schema %s from %s, public; revoke all on all sequences in schema %s from %s")
	f.admin.Grant(t, "%s", grants)
	return f
}

// run returns the result of a service, which must fail at startup.
func run(open func(*fixture) instance) func(*fixture) error {
	return func(f *fixture) error { return open(f).service.Run(f.context(waitFor)) }
}

func runCleaner(f *fixture) error {
	cleaner, err := retention.New(retention.Config{Pool: f.pool, Schema: f.schema, Keep: retention.Forever, Logger: f.logger})
	require.NoError(f.t, err)
	return cleaner.Run(f.context(waitFor))
}

func runApp(f *fixture) error {
	app, err := ackafter.Open(f.context(waitFor), ackafter.Config{
		DatabaseURL: pgtest.URL(f.t), Schema: f.schema, Keep: retention.Forever, Logger: f.logger, SkipMigrations: true, SkipSignalHandling: true,
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["role"] = f.schema },
	})
	if err != nil {
		return err
	}
	defer app.Close()
	ignore := func(context.Context, pgx.Tx, *consumer.Message) error { return nil }
	app.Consume(ackafter.Consumer{Name: "billing", Source: memory.New(), Handler: consumer.HandlerFunc[pgx.Tx](ignore)})
	app.Publish(publisherFunc(func(context.Context, *consumer.Message) error { return nil }))
	return app.Run(f.context(waitFor))
}

func TestEachMissingGrantStopsTheStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		grants pgrole.Grants
		start  func(*fixture) error
	}{
		"runner":     {grantsOf("inbox"), run(openInbox)},
		"dispatcher": {grantsOf("outbox-dispatcher"), run(openOutbox)},
		"webhooks":   {grantsOf("inbox", "webhooks-worker"), run(openWebhookSource)},
		"cleaner":    {grantsOf("retention"), runCleaner},
		"steps":      {grantsOf("steps"), func(f *fixture) error { return openSteps(f).check(f.context(waitFor)) }},
		"keys":       {grantsOf("idempotency"), func(f *fixture) error { return openIdempotency(f).check(f.context(waitFor)) }},
		"app":        {grantsOf("inbox", "duplicates", "outbox-writer", "outbox-dispatcher", "retention"), runApp},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := fixtureWith(t, pgrole.Union(pgrole.VersionGrants, c.grants))
			for _, table := range c.grants.Tables() {
				for _, privilege := range c.grants.On(table) {
					f.exec("revoke " + privilege + " on %s." + table + " from %s")
					err := c.start(f)
					require.Error(t, err, "%s on %s", privilege, table)
					require.Regexp(t, `grant [^;]*`+regexp.QuoteMeta(privilege)+` on [^;]*\.`+table+`\b`, err)
					if _, statements, found := strings.Cut(err.Error(), pgrole.ErrPrivileges.Error()+": "); found {
						f.exec(statements)
					} else {
						f.admin.Grant(t, "%s", pgrole.VersionGrants)
					}
				}
			}
			require.NoError(t, pgrole.CheckPrivileges(t.Context(), f.pool, f.schema, c.grants), "the printed statements restore the grants")
		})
	}
}

func TestEachPackageWorksWithOnlyItsGrants(t *testing.T) {
	t.Parallel()
	components := map[string][]string{
		"inbox": {"inbox"}, "outbox": {"outbox-dispatcher"}, "idempotency": {"idempotency"}, "steps": {"steps"}, "retention": {"retention"},
		"webhook receiver": {"webhooks-receiver"}, "webhook source": {"inbox", "webhooks-worker"},
	}
	for _, s := range subjects {
		if components[s.name] == nil {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			f := fixtureWith(t, pgrole.Union(pgrole.VersionGrants, grantsOf(components[s.name]...)))
			in := open(f, s, "a")
			f.start(in)
			f.requireSuccess(in, "a")
			require.NotContains(t, f.log.String(), "permission denied")
		})
	}
}

func TestCallsInTheCallersTransactionNeedNoGrantsOfAWorker(t *testing.T) {
	t.Parallel()
	f := fixtureWith(t, pgrole.Union(pgrole.VersionGrants, pgrole.ClaimGrants, pgrole.Grants{"outbox": "insert"}))
	ctx := f.context(waitFor)
	require.NoError(t, pgx.BeginFunc(ctx, f.pool, func(tx pgx.Tx) error {
		_, err := inbox.Once(ctx, tx, inbox.Delivery{Schema: f.schema, Subscriber: "billing", ID: "a"})
		return errors.Join(err, outbox.Writer{Schema: f.schema}.Write(ctx, tx, outbox.Event{Topic: "orders"}))
	}))
	require.Equal(t, 1, f.admin.Processed(t))
	require.Equal(t, 1, f.admin.Int(t, "select count(*) from %s.outbox"))
}

func TestGrantsCountAsInPostgreSQL(t *testing.T) {
	t.Parallel()
	const without = "revoke update on %s.processed_messages from %s; "
	for name, c := range map[string]struct{ change, missing string }{
		"membership": {change: without + `create role %s_group; grant update on %s.processed_messages to %s_group; grant %s_group to %s`},
		"ownership":  {change: without + "alter table %s.processed_messages owner to %s"},
		"public":     {change: without + "grant update on %s.processed_messages to public"},
		"the column": {change: without + "grant update (processed_at) on %s.processed_messages to %s"},
		"another column": {
			change: without + "grant update (payload_hash) on %s.processed_messages to %s", missing: "grant update (processed_at) on",
		},
		"every column": {change: "revoke insert on %s.horizons from %s; do $$ begin execute (select 'grant insert (' || string_agg(attname, ', ') || " +
			"') on %s.horizons to %s' from pg_attribute where attrelid = '%s.horizons'::regclass and attnum > 0 and not attisdropped); end $$"},
		"some columns":     {change: "revoke insert on %s.horizons from %s; grant insert (horizon) on %s.horizons to %s", missing: "grant insert on"},
		"renamed sequence": {change: "alter sequence %s.failed_messages_sequence_seq rename to other"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := fixtureWith(t, pgrole.InboxGrants)
			f.exec(c.change)
			if name == "membership" {
				t.Cleanup(func() { f.exec("drop owned by %s_group; drop role %s_group") })
			}
			in := openInbox(f)
			if c.missing != "" {
				require.ErrorContains(t, in.service.Run(f.context(waitFor)), c.missing)
				return
			}
			f.start(in)
			f.requireSuccess(in, "a")
		})
	}
}
