//go:build unix

package docs

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/steps"
)

const personalDataPage = "docs/data.md"

func TestPersonalDataPageNamesEveryTable(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	require.NoError(t, migrations.Apply(t.Context(), db.Pool, migrations.Config{Schema: db.Schema}))
	rows, _ := db.Query(t.Context(), "select tablename from pg_tables where schemaname = $1", db.Schema)
	tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	text := page(t, personalDataPage)
	for _, table := range tables {
		assert.Regexp(t, "`"+table+"`", text)
	}
}

func TestErasureRemovesOnePersonAndKeepsDeduplication(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "psql")
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	require.NoError(t, migrations.Apply(t.Context(), db.Pool, migrations.Config{}))
	keys, err := idempotency.New(db.Pool, idempotency.Config{})
	require.NoError(t, err)
	const ann, bob = "ann@example.com", "bob@example.com"
	for id, person := range map[string]string{"1": ann, "2": bob} {
		storeDiscardedMessage(t, db, id, person)
		require.NoError(t, request(t, keys, id, person))
		require.NoError(t, charge(t, db, id, func() string { return person }))
		_, err := db.Exec(t.Context(), `insert into ackafter.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', $1, 'runner', '', 0, '', 'stopped', now() - interval '1 min', jsonb_build_object('last_error', $2::text))`, id, person)
		require.NoError(t, err)
	}

	scripts := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(page(t, personalDataPage), -1)
	require.Len(t, scripts, 3)
	find, erase, eraseKeys := scripts[0][1], scripts[1][1], scripts[2][1]
	run := func(script, person string) string {
		file := filepath.Join(t.TempDir(), "script.sql")
		require.NoError(t, os.WriteFile(file, []byte(script), 0o600))
		return shell{t, root}.run(`psql "$DATABASE_URL" -At -v ON_ERROR_STOP=1 -v person="$PERSON" -f "$FILE"`,
			"DATABASE_URL="+database, "PERSON="+person, "FILE="+file).wait()
	}
	const copies = "api_idempotency|1\ndiscarded_messages|1\noperator_actions|1\nsteps|1\ntimeline|1\nworkers|1\n"
	require.Contains(t, run(find, ann), copies)

	run(erase, ann)
	run(erase, "") // an unset shell variable must not erase everyone

	require.NotRegexp(t, `\|[1-9]`, run(find, ann))
	require.Contains(t, run(find, bob), copies)
	require.ErrorIs(t, request(t, keys, "1", ann), idempotency.ErrGone)
	require.NoError(t, request(t, keys, "2", bob))
	require.ErrorContains(t, charge(t, db, "1", func() string { panic("the call is repeated") }), "stored result")
	require.NoError(t, pgx.BeginFunc(t.Context(), db.Pool, func(tx pgx.Tx) error {
		verdict, err := inbox.Once(t.Context(), tx, inbox.Delivery{Subscriber: "billing", ID: "1"})
		assert.Equal(t, consumer.Duplicate, verdict)
		return err
	}))

	const cem, dee = "cem@example.com", "dee@example.com"
	for _, person := range []string{cem, dee} {
		storeDiscardedMessage(t, db, person, person)
		require.NoError(t, request(t, keys, person, person))
		require.NoError(t, charge(t, db, person, func() string { return "ch_1" }))
		_, err := db.Exec(t.Context(), `with
a as (insert into ackafter.begun_attempts (subscriber_id, message_id, attempts, runner) values ('billing', $1::text, 1, '')),
b as (insert into ackafter.redeliveries values ('billing', $1::text, 1, now())),
c as (insert into ackafter.webhook_receipts (source, message_id, payload_hash) values ('shop', $1::text, '')),
d as (insert into ackafter.step_uses (call_key, state, committed, scope_id) values ('key', 'done', false, $1::text))
insert into ackafter.entity_versions (subscriber_id, entity, version) values ('billing', $1::text, 1)`, person)
		require.NoError(t, err)
	}
	ofDee := run(find, dee)
	run(erase, cem)
	require.Contains(t, run(find, cem), "processed_messages|1")
	run(eraseKeys, cem)
	run(eraseKeys, "")
	require.NotRegexp(t, `\|[1-9]`, run(find, cem))
	require.Equal(t, ofDee, run(find, dee))
}

// storeDiscardedMessage leaves a message about person that has failed, was edited, and was discarded.
func storeDiscardedMessage(t *testing.T, db pgtest.DB, id, person string) {
	t.Helper()
	body := []byte(`{"email": "` + person + `"}`)
	_, err := db.Exec(t.Context(), `with record as (insert into ackafter.processed_messages (subscriber_id, message_id) values ('billing', $1::text)),
entry as (insert into ackafter.timeline (kind, name, terms, entries) values ('message', 'billing', '{}', json_build_array(json_build_object('key', $3::text))))
insert into ackafter.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, body, header_keys, header_values, position)
values ('billing', $1::text, 'permanent', 'invalid', 1, '', '', $2, '{}', '{}', '')`, id, body, person)
	require.NoError(t, err)
	store, err := failures.New(db.Pool, failures.Config{})
	require.NoError(t, err)
	require.NoError(t, store.EditAndRetry(t.Context(), "billing", id, failures.Edit{Body: append(body, '\n')}))
	require.NoError(t, store.Discard(t.Context(), "billing", id, "erasure request"))
}

// request makes a call whose stored response names person.
func request(t *testing.T, keys *idempotency.Keys, key, person string) error {
	call := idempotency.Call{Tenant: "shop", Operation: "sign-up", Key: key}
	_, err := keys.Do(t.Context(), call, func(context.Context, pgx.Tx) (idempotency.Answer, error) {
		return idempotency.Answer{Status: 201, Body: []byte(person), ResourceID: person}, nil
	})
	return err
}

// charge makes an external call, whose result is stored.
func charge(t *testing.T, db pgtest.DB, id string, call func() string) error {
	store, err := steps.New(db.Pool, steps.Config{})
	require.NoError(t, err)
	defer store.Close()
	_, err = steps.Do(t.Context(), store.Of("order", id), "charge", func(context.Context, string) (string, error) { return call(), nil })
	return err
}
