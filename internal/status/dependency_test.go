package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/recovery"
	"github.com/ackafter/ackafter/internal/status"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
)

func TestLongWaitForADependencyIsReported(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `insert into %s.processed_messages (subscriber_id, message_id) values ('billing', 'charge')`)
	db.MustExec(t, `insert into %s.failed_messages (subscriber_id, message_id, reason, error, attempts, failed_at, next_attempt_at,
			message_type, topic, header_keys, header_values, position)
		values ('billing', 'charge', 'waiting', 'no order yet', 0, now() - interval '10 minutes', now() + interval '20 seconds', '', '', '{}', '{}', '')`)
	reported := func() (texts []string) {
		s, err := status.Read(t.Context(), db.Pool, db.Schema)
		require.NoError(t, err)
		for _, f := range s.Findings {
			if f.Code == status.KeyPostponed && f.Level == status.Warning {
				texts = append(texts, f.Text)
			}
		}
		return texts
	}
	require.Empty(t, reported(), "the handler has chosen to wait")
	db.MustExec(t, `update %s.failed_messages set error = $1`, recovery.DependencyPrefix+"the provider is unreachable")
	require.Len(t, reported(), 1)
	require.Contains(t, reported()[0], "the provider is unreachable")
}
