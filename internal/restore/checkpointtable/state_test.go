package checkpointtable_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
)

// The transitions are SQL, and the states are decoded in Go, so this test keeps the two in agreement.
func TestTransitionsOfOperators(t *testing.T) {
	t.Parallel()
	// Each row has a gap, and is named after its state.
	const insert = `truncate %s.checkpoints;
insert into %s.checkpoints (subscriber_id, rewind_state, rewind_from, rewind_note, group_id, topic, topic_id, partition, next_offset, gap_start, gap_end)
select *, '', '', '', 0, 10, 3, 6 from (values
	('Normal', '', null, null),
	('Waiting', 'waiting', 20, 'a risk'),
	('Confirmed', 'confirmed', 20, 'a risk'),
	('Replaying', 'started', 20, 'read again'),
	('GapWaiting', 'started', 9223372036854775807, 'may be lost'),
	('GapConfirmed', 'confirmed', 20, '')
) states`
	states := map[string]checkpoint.State{
		"Normal":       checkpoint.Normal,
		"Waiting":      checkpoint.Waiting,
		"Confirmed":    checkpoint.Confirmed,
		"Replaying":    checkpoint.Replaying,
		"GapWaiting":   checkpoint.GapWaiting,
		"GapConfirmed": checkpoint.GapConfirmed,
	}
	db := pgtest.New(t)
	conn := acquire(t, db).Conn()
	for name, c := range map[string]struct {
		transition checkpointtable.Transition
		from       []string // the other states stay
		to         checkpoint.State
	}{
		"confirm":        {checkpointtable.ConfirmRewind, []string{"Waiting"}, checkpoint.Confirmed},
		"skip":           {checkpointtable.SkipRewind, []string{"Waiting"}, checkpoint.Normal},
		"confirm --gaps": {checkpointtable.ConfirmGap, []string{"Normal", "Confirmed", "Replaying", "GapWaiting"}, checkpoint.GapConfirmed},
		"skip --gaps":    {checkpointtable.SkipGap, []string{"GapWaiting"}, checkpoint.Normal},
		"release":        {checkpointtable.Release, []string{"Confirmed", "Replaying", "GapWaiting", "GapConfirmed"}, checkpoint.Normal},
	} {
		db.MustExec(t, insert)
		update := `update %s.checkpoints c set ` + c.transition.Set + ` where $1::text is not null and ` + c.transition.Where
		db.MustExec(t, update, checkpointtable.Name(db.Schema))

		rows, err := checkpointtable.Read(t.Context(), conn, db.Schema)
		require.NoError(t, err)
		require.Len(t, rows, len(states))
		for _, row := range rows {
			want := states[row.Subscriber]
			if slices.Contains(c.from, row.Subscriber) {
				want = c.to
			}
			require.Equal(t, want, row.Rewind.State, "%s in the state %s", name, row.Subscriber)
		}
	}
}

// An operator may skip the gap of one consumer, and confirm that of another while the first is catching up.
func TestReplayOfAnotherPartitionForgetsOnlyUnreachedOffsets(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, rewind_state, rewind_from, rewind_note, group_id, topic, topic_id, partition, series, next_offset)
select *, 'shop', 'orders', '', 0, 1, 10 from (values
	('skipped', '', 6, 'may be lost; the log ended before offset 20'),
	('switched', '', 6, 'read again; no worker had reached offsets 3 to 5'),
	('confirmed', 'confirmed', 10, '')
) states`)
	orders := checkpoint.Partition{Group: "shop", Topic: "orders"}
	store := checkpointtable.Store{Table: checkpointtable.New(db.Pool, db.Schema), Subscriber: "confirmed"}
	server, records, err := store.Load(ctx, []checkpoint.Partition{orders})
	require.NoError(t, err)
	replaying := records[orders]
	replaying.Rewind = checkpoint.Columns{State: "started", From: 20, Note: "read again"}.Decode()
	require.NoError(t, store.SetRewind(ctx, server, orders, records[orders], replaying))

	rows, err := checkpointtable.Read(ctx, acquire(t, db).Conn(), db.Schema)
	require.NoError(t, err)
	ranges := checkpoint.Ranges(rows)
	require.EqualValues(t, 20, ranges["skipped"].Ends["orders/0"], "the backlog behind the gap may have run before")
	require.EqualValues(t, 10, ranges["switched"].Ends["orders/0"])
	require.Zero(t, ranges["switched"].Unreached["orders/0"])
}
