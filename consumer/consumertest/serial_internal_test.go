package consumertest

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/sandbox"
)

// Such a retry would fail a correct handler only sometimes, so this test checks that none is scheduled.
func TestSerialRunDoesNotRetryAPostponedMessage(t *testing.T) {
	t.Parallel()
	c := Case{DatabaseURL: pgtest.URL(t), Messages: withDefaultIDs(JSON("open", "pay"), 0)}
	c.Handler = consumer.JSON(func(_ context.Context, _ pgx.Tx, command string) error {
		if command == "pay" {
			return consumer.Postpone(time.Minute, time.Hour, pgx.ErrNoRows)
		}
		return nil
	})
	fx := &fixture{Case: c, db: sandbox.Open(t, c.sandboxConfig())}
	r := fx.newRun(t)
	serial := &serialRuns{pair: pair{two: [2]*consumer.Message(c.Messages)}}

	require.Contains(t, serial.handle(r, 1).setAside, "message-2")
	require.Zero(t, r.Count("select count(next_attempt_at) from "+r.DB.Schema+".failed_messages"))
}
