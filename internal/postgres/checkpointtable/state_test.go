package checkpointtable_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/checkpointtable"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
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
