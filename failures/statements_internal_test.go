package failures

import (
	"io"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/sqlfile"
)

// statementsFile collects the statements that a store sends for the message m1 of billing.
type statementsFile struct {
	*sqlfile.File
	sent  *sqlfile.Recorder
	store *Store
}

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	sent := sqlfile.NewRecorder(t, db)
	store, err := New(sent.Pool, Config{Schema: db.Schema})
	require.NoError(t, err)
	db.MustExec(t, db.SQL(`insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'm1');
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, position, header_keys, header_values)
values ('billing', 'm1', 'failed', 'declined', 1, '', '', '', '{}', '{}')`))

	f := statementsFile{sqlfile.New(db), sent, store}
	f.addLists(t)
	f.addRetries(t)
	f.addLookup(t)
	f.addMoves(t)
	// These are for Citus.
	f.Omit("where subscriber_id = any (%s) and message_id >= ")
	f.Omit("where processed_at > discarded_at offset 0) as records")
	f.Check(t)
}

func (f statementsFile) addLists(t *testing.T) {
	ctx := t.Context()
	_, err := f.store.List(ctx, Filter{}, ListOptions{})
	require.NoError(t, err)
	f.Add("beginRead", f.sent.Last(t, "begin isolation"))
	f.Add("settings", f.sent.Last(t, "set local"))
	f.Add("list", f.sent.Last(t, "limit 101"))

	now := time.Now()
	_, err = f.store.List(ctx, Filter{
		Subscriber: "billing", Reasons: []consumer.Reason{consumer.ReasonFailed}, IDs: []string{"m1"},
		FailedSince: now, FailedBefore: now, UneditedSince: now, MaxSequence: 1, ForGood: true, ErrorContains: "declined", BodyContains: "order",
		Type: "paid", Topic: "orders", Key: "o1", Messages: []Match{{"billing", "m1"}}, StepsInEffect: true,
	}, ListOptions{After: cursorPosition{Subscriber: "billing", ID: "m0"}.cursor()})
	require.NoError(t, err)
	f.AddVariant("list", "filtered", f.sent.Last(t, "limit 101"))

	_, err = f.store.Count(ctx, Filter{})
	require.NoError(t, err)
	f.Add("count", f.sent.Last(t, "count(*)"))

	_, err = f.store.Groups(ctx, Filter{})
	require.NoError(t, err)
	f.Add("groups", f.sent.Last(t, "as example"))

	require.NoError(t, f.store.Export(ctx, io.Discard, Filter{}))
	f.Add("export", f.sent.Last(t, "bytes_before"))

	_, err = f.store.Find(ctx, "m1")
	require.NoError(t, err)
	f.Add("find", f.sent.Last(t, "as found"))

	_, err = f.store.Actions(ctx, 1)
	require.NoError(t, err)
	f.Add("actions", f.sent.Last(t, "acted_at"))
}

func (f statementsFile) addRetries(t *testing.T) {
	ctx := t.Context()
	_, err := f.store.RetryAll(ctx, Filter{}, RetryOptions{DryRun: true})
	require.NoError(t, err)
	f.Add("countNotDue", f.sent.Last(t, "count(*)"))

	_, err = f.store.RetryAll(ctx, Filter{}, RetryOptions{})
	require.NoError(t, err)
	f.Add("beginWrite", f.sent.Last(t, "begin isolation"))
	f.AddVariant("settings", "write", f.sent.Last(t, "set local"))
	f.Add("lockBatch", f.sent.Last(t, "skip locked"))
	f.Add("makeDue", f.sent.Last(t, "set next_attempt_at"))
	f.AddVariant("record", "batch", f.sent.Last(t, "insert into"))

	require.NoError(t, f.store.Retry(ctx, "billing", "m1"))
	f.Add("lock", f.sent.Last(t, "for update"))
	f.Add("retry", f.sent.Last(t, "set next_attempt_at"))
	f.Add("record", f.sent.Last(t, "insert into"))

	require.NoError(t, f.store.EditAndRetry(ctx, "billing", "m1", Edit{}))
	f.Add("edit", f.sent.Last(t, "set body"))
}

func (f statementsFile) addLookup(t *testing.T) {
	_, err := f.store.Lookup(t.Context(), "billing", "m1")
	require.NoError(t, err)
	f.Add("get", f.sent.Last(t, "header_values"))
	f.Add("lookUpProcessed", f.sent.Last(t, "select processed_at"))
	f.Add("lookUpRedeliveries", f.sent.Last(t, "select times"))
	f.Add("lookUpErrors", f.sent.Last(t, "select earlier_errors"))
	f.Add("lookUpActions", f.sent.Last(t, "acted_at"))
	f.Add("lookUpOriginal", f.sent.Last(t, "select replaced_body"))
	f.Add("lookUpEdit", f.sent.Last(t, "select edited_body"))
	f.Add("lookUpSteps", f.sent.Last(t, "call_key"))

	processed := Record{Subscriber: "billing", ID: "m1", State: StateProcessed}
	caps, err := f.store.capabilities(t.Context())
	require.NoError(t, err)
	require.NoError(t, f.store.lookUpRecorded(t.Context(), caps, &processed))
	f.Add("lookUpRecorded", f.sent.Last(t, "json_to_recordset"))
}

func (f statementsFile) addMoves(t *testing.T) {
	ctx := t.Context()
	require.NoError(t, f.store.Discard(ctx, "billing", "m1", "obsolete"))
	f.Add("discard", f.sent.Last(t, "with gone"))

	_, err := f.store.Lookup(ctx, "billing", "m1")
	require.NoError(t, err)
	f.Add("lookUpDiscard", f.sent.Last(t, "select discarded_at"))
	f.Add("lookUpDiscarded", f.sent.Last(t, "as discarded"))

	_, err = f.store.RestoreAll(ctx, Filter{})
	require.NoError(t, err)
	f.Add("listRestorable", f.sent.Last(t, "as restorable"))
	f.Add("stillDiscarded", f.sent.Last(t, "offset 0) order by n"))
	f.Add("ensureRecords", f.sent.Last(t, "on conflict do nothing"))
	f.Add("readRecords", f.sent.Last(t, "json_object_agg"))
	f.Add("restoreAll", f.sent.Last(t, "with chosen"))

	require.NoError(t, pgx.BeginFunc(ctx, f.sent, func(tx pgx.Tx) error {
		_, err := f.store.eventPositions(ctx, tx, nil)
		return err
	}))
	f.Add("eventPositions", f.sent.Last(t, "event_id is not null"))

	_, err = f.store.DiscardAll(ctx, Filter{}, "obsolete")
	require.NoError(t, err)
	f.Add("listToDiscard", f.sent.Last(t, "order by sequence desc"))
	f.Add("discardAll", f.sent.Last(t, "with gone"))
}
