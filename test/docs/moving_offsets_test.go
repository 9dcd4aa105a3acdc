//go:build unix

package docs

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The old worker has recognized duplicates by the highest sequence number, and has processed number 1.
func TestAKeptSequenceCheckMustNotRaiseItsNumber(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		raise bool
		want  []string
	}{
		"as the page says": {false, []string{"other", "sent"}},
		"unchanged":        {true, []string{"other"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			topic := newTopic(t)
			p := newPayouts(t, handlerError)
			p.db.MustExec(t, "create table %s.highest as select 1 as number")
			numbers := map[string]int{"old": 1, "sent": 2, "other": 3}
			handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
				var seen bool
				if err := tx.QueryRow(ctx, "select $1 <= number from highest", numbers[m.ID]).Scan(&seen); err != nil || seen {
					return err
				}
				if tc.raise {
					if err := inbox.ExecOne(ctx, tx, "update highest set number = $1", numbers[m.ID]); err != nil {
						return err
					}
				}
				return p.handler().Handle(ctx, tx, m)
			}
			p.start(ackafter.Consumer{Source: topic.source(), Handler: consumer.HandlerFunc[pgx.Tx](handle)})

			topic.send(status("old", 7, "7"), status("sent", 7, "7"), status("other", 8, "8"))
			poll.Equal(t, "the committed offset", 3, func() int64 { return topic.Committed(0) })
			p.repair()
			p.awaitRetries()

			require.Equal(t, tc.want, p.effects())
		})
	}
}

func TestReturningToTheOldWorkerAtALagOfZero(t *testing.T) {
	t.Parallel()
	topic := newTopic(t)
	s := newService(t)
	release := make(chan struct{})
	handle := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "slow" {
			select {
			case <-release:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return s.record(ctx, tx, m.ID)
	}
	stop := s.start(ackafter.Consumer{Source: topic.source(), Handler: consumer.HandlerFunc[pgx.Tx](handle), Workers: 10})
	topic.send(status("slow", 7, "7"))
	topic.send(status("overtaking", 8, "8"))
	s.awaitEffect("overtaking")
	require.LessOrEqual(t, topic.Committed(0), int64(0), "the old worker would now repeat an effect")

	close(release)
	poll.Equal(t, "the committed offset", 2, func() int64 { return topic.Committed(0) })
	stop()
	require.Zero(t, s.rows("failed_messages"))

	next := status("next", 8, "8")
	topic.send(next)
	topic.runOldWorker(1, func(body []byte, _ func(consumer.IDFunc) (string, error)) {
		require.Equal(t, next.Body, body)
	})
}
