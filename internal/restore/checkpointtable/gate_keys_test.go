package checkpointtable_test

import (
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/outbox"
)

// afterFailover returns a schema whose restore has the given age, and that has due timers with the keys "paid" and "open",
// and without a key.
func afterFailover(t *testing.T, age string) *operatortest.Fixture {
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, restored_at)
values ('billing', 'shop', 'orders', '', 0, now() - $1::text::interval)`, age)
	db.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, destination, id, aggregatetype, aggregateid, type)
select now(), 0, 'timers', coalesce(key, 'keyless'), 'timers', key, '' from unnest(array['paid', 'open', null]) key`)
	return operatortest.New(t, db)
}

func storePayment(f *operatortest.Fixture, id, key string, reason consumer.Reason, text string) {
	f.SetAside("billing", &consumer.Message{ID: id, Key: []byte(key)}, reason, text)
}

// enqueue moves the due timers as a process does that has just started.
func enqueue(t *testing.T, f *operatortest.Fixture) int {
	n, err := outbox.EnqueueDue(t.Context(), f.Pool, f.Schema, "timers")
	require.NoError(t, err)
	return n
}

func heldKeys(t *testing.T, f *operatortest.Fixture, gate *checkpointtable.Gate) (keys string) {
	require.NoError(t, f.Pool.AcquireFunc(t.Context(), func(conn *pgxpool.Conn) error {
		if _, err := gate.EventsMayRun(t.Context(), conn, slog.New(slog.DiscardHandler)); err != nil {
			return err
		}
		held, err := gate.HeldKeys(t.Context(), conn)
		for _, key := range held {
			keys += string(key)
		}
		return err
	}))
	return keys
}

// Guarantee: C13.
func TestLostCallHoldsTheTimersOfItsKeyForAWeek(t *testing.T) {
	t.Parallel()
	for age, want := range map[string]int{"1 s": 2, "167 h 55 min": 2, "168 h 5 min": 3} {
		f := afterFailover(t, age)
		storePayment(f, "pay-1", "paid", consumer.ReasonPermanent, "charge: "+replay.StepError)
		storePayment(f, "pay-2", "open", consumer.ReasonPermanent, "declined")
		storePayment(f, "pay-3", "", consumer.ReasonPermanent, replay.StepError)
		require.Equal(t, want, enqueue(t, f), age)

		f.MustExec(t, `update %s.failed_messages set error = 'the result has another type'`)
		require.Zero(t, enqueue(t, f), "the call is still not booked")
		f.MustExec(t, `delete from %s.failed_messages`)
		require.Equal(t, 3-want, enqueue(t, f), age)
	}
}

// Guarantee: C13.
func TestKeyStaysHeldFromACommandUntilItsLastMessage(t *testing.T) {
	t.Parallel()
	f := afterFailover(t, "1 min")
	f.MustExec(t, `insert into %s.outbox (shard, destination, id, aggregatetype, aggregateid, type, header_keys, header_values)
values (0, 'orders', 'replayed', 'orders', 'paid', '', array[$1::text], array['true'::bytea]), (0, 'orders', 'new', 'orders', 'open', '', '{}', '{}')`, replay.Header)
	gate := checkpointtable.NewGate(f.Schema)
	require.Equal(t, "paid", heldKeys(t, f, gate))

	// Each change also stores a lost call with another key, which shows that the gate has searched again.
	for _, change := range []func(){
		func() {
			storePayment(f, "replayed", "paid", consumer.ReasonPermanent, replay.StepError)
			storePayment(f, "cancel", "paid", consumer.ReasonBehind, "")
			f.MustExec(t, `delete from %s.outbox`)
		},
		func() { f.MustExec(t, `delete from %s.failed_messages where message_id = 'replayed'`) },
	} {
		change()
		storePayment(f, "probe", "!", consumer.ReasonPermanent, replay.StepError)
		poll.Until(t, "the gate has searched", func() bool { return len(heldKeys(t, f, gate)) == len("paid!") })
		f.MustExec(t, `delete from %s.failed_messages where message_id = 'probe'; delete from %s.processed_messages where message_id = 'probe'`)
		poll.Equal(t, "the held keys", "paid", func() string { return heldKeys(t, f, gate) })
	}
	f.MustExec(t, `delete from %s.failed_messages`)
	poll.Equal(t, "the held keys", "", func() string { return heldKeys(t, f, gate) })
}

// Guarantee: C13.
func TestOpenRecoveryHoldsEveryTimer(t *testing.T) {
	t.Parallel()
	f := afterFailover(t, "1 year")
	f.MustExec(t, `delete from %s.checkpoints`)
	require.NoError(t, operator.DeclareRestore(t.Context(), f.Pool, f.Schema, ""))
	require.Zero(t, enqueue(t, f))
	ended, err := operator.EndRecovery(t.Context(), f.Pool, f.Schema, "", "")
	require.NoError(t, err)
	require.True(t, ended)
	require.Equal(t, 3, enqueue(t, f))
}
