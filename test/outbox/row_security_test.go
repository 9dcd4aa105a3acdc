package outbox_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

func TestRowSecurityThatAffectsEventsIsReported(t *testing.T) {
	t.Parallel()
	// The policies that hide events allow inserts. Otherwise moving the due event would fail too, and
	// Health could report either problem.
	for name, c := range map[string]struct{ table, policy, reason string }{
		"no read policy":   {"outbox", "for insert with check (true)", "row-level security"},
		"tenant policy":    {"outbox", "using (aggregatetype = current_setting('app.tenant', true)) with check (true)", "hides events in"},
		"session policy":   {"outbox", "using (current_setting('app.admin', true) = 'on') with check (true)", "hides events in"},
		"no delete policy": {"outbox", "for select using (true)", "deleting"},
		"scheduled":        {"outbox_scheduled", "for insert with check (true)", "outbox_scheduled"},
		"retries":          {"failed_messages", "using (topic = 'other')", "failed_messages"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			s.setAsideForGood(lane("t", "retried")...)
			require.NoError(t, s.store().Retry(t.Context(), outbox.Subscriber, "retried"))
			s.write(outbox.Event{Topic: "t"}, scheduled("due", "", -time.Hour))
			s.MustExec(t, "alter table %s."+c.table+" enable row level security; create policy p on %s."+c.table+" "+c.policy)
			d := s.dispatch(outbox.Config{Pool: s.poolOfRole()})
			s.awaitState(d, consumer.Paused)
			require.Contains(t, d.Health().Reason, c.reason)

			s.MustExec(t, "alter table %s."+c.table+" disable row level security")
			s.awaitSent(3)
			s.awaitState(d, consumer.Running)
		})
	}
}

func TestRowSecurityIsHarmlessUntilItHidesAnEvent(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, `alter table %s.outbox enable row level security; create policy p on %s.outbox using (aggregatetype = 'visible');
alter table %s.outbox_scheduled enable row level security`)
	s.write(lane("visible", "0")...)
	d := s.dispatch(outbox.Config{Pool: s.poolOfRole()})
	require.Len(t, s.published(), 1)
	require.True(t, d.Health().OK(), d.Health().Reason)
	s.write(lane("hidden", "1")...)
	s.awaitState(d, consumer.Paused)
}
