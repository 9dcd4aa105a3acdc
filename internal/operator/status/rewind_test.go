package status_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/outbox"
)

func TestRewindsAreReportedUntilAnOperatorHasDecided(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		state    string
		code     status.Code
		advice   string
		decision operator.RewindDecision
	}{
		"waiting":    {"rewind_state = 'waiting', rewind_from = 20", status.TimersWaiting, "rewinds skip", operator.SkipRewind},
		"started":    {"rewind_state = 'started', rewind_from = 20", status.TimersWaiting, "rewinds release", operator.ReleaseTimers},
		"no workers": {"server = '1 base/1/1', compared_at = now()", status.TimersWaiting, "rewinds release", operator.ReleaseTimers},
		"gap after a restore": {
			fmt.Sprint("gap_start = 3, gap_end = 6, rewind_state = 'started', rewind_from = ", checkpoint.OpenEnd),
			status.TimersWaiting, "--gaps", operator.SkipGap,
		},
		"gap": {"gap_start = 3, gap_end = 6", status.OffsetsSkipped, "--gaps", operator.SkipGap},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, series, next_offset)
values ('billing', 'shop', 'orders', '', 0, 1, 10); update %s.checkpoints set `+c.state)
			findings := func() (ofBilling []status.Finding) {
				s, err := status.Read(t.Context(), db.Pool, db.Schema)
				require.NoError(t, err)
				for _, f := range s.Findings {
					if f.Subscriber == "billing" {
						ofBilling = append(ofBilling, f)
					}
				}
				return ofBilling
			}
			found := findings()
			require.NotEmpty(t, found)
			require.Equal(t, c.code, found[0].Code)
			require.True(t, found[0].NeedsAttention())
			require.Contains(t, found[0].Advice, c.advice)

			decided, err := c.decision.Apply(t.Context(), db.Pool, db.Schema, "billing", "", "on-call")
			require.NoError(t, err)
			require.EqualValues(t, 1, decided)
			require.Empty(t, findings())
			require.Equal(t, 1, db.Int(t, "select count(*) from %s.operator_actions where actor = 'on-call' and note like '% orders/0 %'"))
		})
	}
}

func TestHeldTimersAreNotBlamedOnTheWorkers(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, rewind_state)
values ('billing', 'shop', 'orders', '', 0, 'waiting');
insert into %s.processed_messages (subscriber_id, message_id) values ('stock', 'm');
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, next_attempt_at,
	message_type, topic, header_keys, header_values, position)
values ('stock', 'm', 'failed', 'timeout', 1, now() - interval '1 hour', '', '', '{}', '{}', '')`)

	s, err := status.Read(t.Context(), db.Pool, db.Schema)
	require.NoError(t, err)
	overdue := slices.IndexFunc(s.Findings, func(f status.Finding) bool { return f.Code == status.RetriesOverdue })
	require.GreaterOrEqual(t, overdue, 0)
	require.Contains(t, s.Findings[overdue].Advice, "ackafter rewinds list")
}

func TestTimersThatWaitForTheRetriesOfAReplayAreReported(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.checkpoints (subscriber_id, group_id, topic, topic_id, partition, restored_at) values ('billing', '', '', '', 0, now());
insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'a');
insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, message_type, topic, header_keys, header_values, position, next_attempt_at)
values ('billing', 'a', 'failed', '', 3, '', '', '{}', '{}', '', now() + interval '90 seconds')`)
	timersWait := func() bool {
		s, err := status.Read(t.Context(), db.Pool, db.Schema)
		require.NoError(t, err)
		return slices.ContainsFunc(s.Findings, func(f status.Finding) bool {
			return f.Code == status.TimersWaiting && f.Subscriber == "billing"
		})
	}
	require.False(t, timersWait(), "an operator has released the subscriber")

	db.MustExec(t, `update %s.checkpoints set compared_at = now(), server = `+checkpointtable.ServerSQL, db.Table("checkpoints"))
	require.True(t, timersWait())

	db.MustExec(t, "update %s.checkpoints set restored_at = now() - interval '1 hour', compared_at = now() - interval '1 hour'")
	require.False(t, timersWait(), "no event is due")
	overdue := outbox.Event{Topic: "t", NotBefore: time.Now().Add(-time.Minute)}
	write := func(tx pgx.Tx) error { return outbox.Writer{Schema: db.Schema}.Write(t.Context(), tx, overdue) }
	require.NoError(t, pgx.BeginFunc(t.Context(), db.Pool, write))
	require.True(t, timersWait(), "after a long replay")
	db.MustExec(t, "update %s.failed_messages set next_attempt_at = null")
	require.False(t, timersWait())
}
