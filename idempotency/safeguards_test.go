package idempotency_test

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestCitusTableDistributedUnderARunningServer(t *testing.T) {
	t.Parallel()
	s := shopOn(t, pgtest.On(t, exampletest.Database(t, pgtest.URL(t))))
	s.MustExec(t, pgtest.CitusCatalog)
	h := s.handle(config{}, s.pay)
	require.Equal(t, http.StatusCreated, post(h, "Idempotency-Key", "before").Code)

	s.MustExec(t, "insert into pg_dist_partition values ('%s.payments', 'h')")
	require.Equal(t, http.StatusServiceUnavailable, post(h).Code)
	s.requireRows(1, "completed")

	s.MustExec(t, "select %s.enable_citus()")
	require.Equal(t, http.StatusCreated, post(h).Code)
	s.requireRows(2, "completed", "completed")
}

func TestRowSecurityNeverRepeatsARequest(t *testing.T) {
	s := newShop(t)
	var log strings.Builder
	keys, err := idempotency.New(s.PoolOfNewRole(t), config{Schema: s.Schema, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	pay := func(key string) error {
		_, err := keys.Do(t.Context(), idempotency.Call{Tenant: "alice", Operation: "pay", Key: key}, func(ctx context.Context, tx pgx.Tx) (answer, error) {
			s.insertPayment(ctx, tx)
			return answer{Status: http.StatusCreated}, nil
		})
		return err
	}
	s.MustExec(t, "alter table %s.api_idempotency enable row level security; create policy p on %s.api_idempotency using (true)")
	require.NoError(t, pay("first"))
	require.Contains(t, log.String(), "row-level security applies")

	s.MustExec(t, "alter policy p on %s.api_idempotency using (response_body is null)")
	require.ErrorContains(t, pay("first"), "add a policy")
	s.MustExec(t, "drop policy p on %s.api_idempotency")
	require.ErrorContains(t, pay("second"), "add a policy")
	s.requireRows(1, "completed")
}
