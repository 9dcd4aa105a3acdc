package idempotency_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
)

func TestTimelineTellsAMismatchFromADuplicate(t *testing.T) {
	s := newShop(t)
	keys := s.keys(config{Timeline: true})
	c := call("k")
	for range 2 {
		_, err := keys.Do(t.Context(), c, func(context.Context, pgx.Tx) (answer, error) { return answer{Status: 200}, nil })
		require.NoError(t, err)
	}
	c.Payload = []byte("other")
	_, err := keys.Do(t.Context(), c, nil)
	require.ErrorIs(t, err, idempotency.ErrMismatch)

	require.Equal(t, 1, s.Int(t, "select count(*) from %s.timeline where strpos(entries::text, 'duplicate') > 0"))
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.timeline where strpos(entries::text, 'mismatch') > 0"))
}
