package status_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestLongWaitForADependencyIsReported(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'charge')`)
	db.MustExec(t, `insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, failed_at, next_attempt_at,
			message_type, topic, header_keys, header_values, position)
		values ('billing', 'charge', 'waiting', 'no order yet', 0, now() - interval '10 minutes', now() + interval '20 seconds', '', '', '{}', '{}', '')`)
	require.Empty(t, waitWarnings(t, db), "the handler has chosen to wait")
	db.MustExec(t, `update %s.failed_messages set error = $1`, inboxlink.DependencyPrefix+"the provider is unreachable")
	require.Len(t, waitWarnings(t, db), 1)
	require.Contains(t, waitWarnings(t, db)[0], "the provider is unreachable")
}

// The row of a postponed message does not show when its outage began. It may have been a second ago.
func TestOutageOfAPostponedMessageIsNotDatedFromItsPostponement(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	store := func(id, reason, text, nextAttempt string) {
		db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) values ('billing', $1)`, id)
		db.MustExec(t, `insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, failed_at, next_attempt_at,
				message_key, message_type, topic, header_keys, header_values, position)
			values ('billing', $1, $2, $3, 0, now() - interval '5 hours', `+nextAttempt+`, 'order 7', '', '', '{}', '{}', '')`, id, reason, text)
	}
	store("charge", "waiting", inboxlink.PostponedDependency.Mark("the provider is unreachable"), "now() + interval '20 seconds'")
	require.Empty(t, waitWarnings(t, db))

	store("refund", "behind", "", "null")
	warnings := waitWarnings(t, db)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], `"refund" with the same key has waited behind it`)
}

// Only the commands that compare the messages' topics advise consumer.TooEarly.
func TestHandlerThatIsTooEarlyIsNotAdvisedToReturnThat(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) values ('catalog', 'first'), ('catalog', 'second')`)
	db.MustExec(t, `insert into %s.failed_messages (subscriber_id, message_id, reason, error, next_attempt_at, attempts, failed_at,
			message_key, message_type, topic, header_keys, header_values, position)
		select 'catalog', m.*, 0, now() - interval '5 hours', 'product 7', '', 'updated', '{}', '{}', ''
		from (values ('first', 'waiting', $1, now() + interval '20 seconds'), ('second', 'behind', '', null)) m`, inboxlink.Early.Mark("no product"))
	s, err := status.Read(t.Context(), db.Pool, db.Schema)
	require.NoError(t, err)
	i := slices.IndexFunc(s.Findings, func(f status.Finding) bool { return f.Code == status.KeyPostponed })
	require.NotEqual(t, -1, i)
	require.Contains(t, s.Findings[i].Advice, "`ackafter message`")
	require.NotContains(t, s.Findings[i].Advice, "TooEarly")
}

// waitWarnings returns the texts of the warnings with the code KeyPostponed.
func waitWarnings(t *testing.T, db *pgtest.DB) (texts []string) {
	t.Helper()
	s, err := status.Read(t.Context(), db.Pool, db.Schema)
	require.NoError(t, err)
	for _, f := range s.Findings {
		if f.Code == status.KeyPostponed && f.Level == status.Warning {
			texts = append(texts, f.Text)
		}
	}
	return texts
}
