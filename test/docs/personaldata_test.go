//go:build unix

package docs

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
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

// erasure runs the scripts of the page on an existing service.
type erasure struct {
	t                       *testing.T
	service                 *servicetest.Service
	command                 string
	find, erase, eraseNames string
}

func newErasure(t *testing.T) erasure {
	const section = "Erasing one person's data"
	scripts := blocksOf(t, personalDataPage, section, "sql")
	require.Len(t, scripts, 3)
	commands := blocksOf(t, personalDataPage, section, "sh")
	require.Len(t, commands, 1)
	return erasure{t, servicetest.New(t), commands[0], scripts[0], scripts[1], scripts[2]}
}

func (e erasure) psql(script, person string) *exec.Cmd {
	file := filepath.Join(e.t.TempDir(), "script.sql")
	require.NoError(e.t, os.WriteFile(file, []byte(script), 0o600))
	cmd := e.service.Shell(strings.TrimSpace(e.command) + " --no-align --tuples-only --quiet")
	cmd.Env = append(cmd.Env, "person="+person, "file="+file)
	return cmd
}

func (e erasure) run(script, person string) string {
	e.t.Helper()
	output, err := e.psql(script, person).CombinedOutput()
	require.NoError(e.t, err, "%s", output)
	return string(output)
}

func TestErasureKeepsAnOrphanUntilItIsRefunded(t *testing.T) {
	t.Parallel()
	e := newErasure(t)
	customer := servicetest.Customer(servicetest.Acme)

	e.run(e.erase, customer)
	e.run(e.eraseNames, customer)
	require.Equal(t, "steps|1\n", e.run(e.find, customer))
	require.Len(t, e.service.Strings(`select call_key from {schema}.step_uses group by call_key having not bool_or(committed)`), 2)
	e.service.RequireIntact(servicetest.Tenants()...) // refunds the orphans

	e.run(e.erase, customer)
	e.run(e.eraseNames, customer)
	require.Empty(t, e.run(e.find, customer))
	require.NotEmpty(t, e.run(e.find, servicetest.Customer(servicetest.AcmeEU)))

	for _, script := range []string{e.find, e.erase, e.eraseNames} {
		cmd := e.psql(script, customer)
		cmd.Env = append(cmd.Env, "schema=ackafter")
		require.Error(t, cmd.Run(), "a wrong schema must not look like a success")
	}
}

func TestErasureRemovesAnOrphanThatAnOperatorHasResolved(t *testing.T) {
	t.Parallel()
	e := newErasure(t)
	store, err := steps.New(e.service.Pool, steps.Config{Schema: e.service.Schema})
	require.NoError(t, err)
	defer store.Close()
	booked := json.RawMessage(`"ch_1"`)
	for tenant, result := range map[string]json.RawMessage{servicetest.Acme: booked, servicetest.AcmeEU: nil} {
		customer := servicetest.Customer(tenant)
		scopeID := e.service.Strings(`select scope_id from {schema}.steps where origin_id = $1`, customer)[0]
		require.NoError(t, steps.Resolve(t.Context(), store.Of("request/checkout", scopeID), "charge", result))

		e.run(e.erase, customer)
		e.run(e.eraseNames, customer)

		require.Empty(t, e.run(e.find, customer))
	}
}

func TestErasureRemovesOnePersonAndKeepsDeduplication(t *testing.T) {
	t.Parallel()
	e := newErasure(t)
	db := pgtest.DB{Pool: e.service.Pool, Schema: e.service.Schema}
	keys, err := idempotency.New(db.Pool, idempotency.Config{Schema: db.Schema})
	require.NoError(t, err)
	const ann, bob = "ann@example.com", "bob@example.com"
	for id, person := range map[string]string{"1": ann, "2": bob} {
		storeDiscardedMessage(t, db, id, person)
		require.NoError(t, request(t, keys, id, person))
		require.NoError(t, charge(t, db, id, func() string { return person }))
		db.MustExec(t, `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
values ('billing', $1, 'runner', '', 0, '', 'stopped', now() - interval '1 min', jsonb_build_object('last_error', $2::text))`, id, person)
	}

	const copies = "api_idempotency|1\ndiscarded_messages|1\noperator_actions|1\nsteps|1\ntimeline|1\nworkers|1\n"
	require.Contains(t, e.run(e.find, ann), copies)

	e.run(e.erase, ann)
	e.run(e.erase, "") // an unset shell variable must not erase everyone

	require.NotRegexp(t, `\|[1-9]`, e.run(e.find, ann))
	require.Contains(t, e.run(e.find, bob), copies)
	require.ErrorIs(t, request(t, keys, "1", ann), idempotency.ErrGone)
	require.NoError(t, request(t, keys, "2", bob))
	require.ErrorContains(t, charge(t, db, "1", func() string { panic("the call is repeated") }), "stored result")
	require.NoError(t, pgx.BeginFunc(t.Context(), db.Pool, func(tx pgx.Tx) error {
		verdict, err := inbox.Once(t.Context(), tx, inbox.Delivery{Subscriber: "billing", ID: "1", Schema: db.Schema})
		assert.Equal(t, consumer.Duplicate, verdict)
		return err
	}))

	const cem, dee = "cem@example.com", "dee@example.com"
	for _, person := range []string{cem, dee} {
		storeDiscardedMessage(t, db, person, person)
		require.NoError(t, request(t, keys, person, person))
		require.NoError(t, charge(t, db, person, func() string { return "ch_1" }))
		db.MustExec(t, `with
a as (insert into %s.begun_attempts (subscriber_id, message_id, attempts, runner) values ('billing', $1::text, 1, '')),
b as (insert into %s.redeliveries values ('billing', $1::text, 1, now())),
c as (insert into %s.webhook_receipts (source, message_id, payload_hash) values ('shop', $1::text, '')),
d as (insert into %s.step_uses (call_key, state, committed, scope_id) values ('key', 'done', false, $1::text))
insert into %s.entity_versions (subscriber_id, entity, version) values ('billing', $1::text, 1)`, person)
	}
	ofDee := e.run(e.find, dee)
	e.run(e.erase, cem)
	require.Contains(t, e.run(e.find, cem), "processed_messages|1")
	e.run(e.eraseNames, cem)
	e.run(e.eraseNames, "")
	require.NotRegexp(t, `\|[1-9]`, e.run(e.find, cem))
	require.Equal(t, ofDee, e.run(e.find, dee))
	e.service.RequireIntact(servicetest.Tenants()...)
}

// storeDiscardedMessage leaves a message about person that has failed, was edited, and was discarded.
func storeDiscardedMessage(t *testing.T, db pgtest.DB, id, person string) {
	t.Helper()
	body := []byte(`{"email": "` + person + `"}`)
	db.MustExec(t, `with record as (insert into %s.processed_messages (subscriber_id, message_id) values ('billing', $1::text)),
entry as (insert into %s.timeline (kind, name, terms, entries) values ('message', 'billing', '{}', json_build_array(json_build_object('key', $3::text))))
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, body, header_keys, header_values, position)
values ('billing', $1::text, 'permanent', 'invalid', 1, '', '', $2, '{}', '{}', '')`, id, body, person)
	store, err := failures.New(db.Pool, failures.Config{Schema: db.Schema})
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
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema})
	require.NoError(t, err)
	defer store.Close()
	_, err = steps.Do(t.Context(), store.Of("order", id), "charge", func(context.Context, string) (string, error) { return call(), nil })
	return err
}
