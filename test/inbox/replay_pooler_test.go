package inbox_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/restore/replay"
)

func TestBatchBehindAPoolerIdentifiesItsServerOnce(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	bouncer, err := servers.StartPgBouncer(b.ctx, t.TempDir(), pgtest.URL(t), servers.PgBouncerConfig{})
	servers.Require(t, err)
	t.Cleanup(func() { require.NoError(t, bouncer.Close()) })
	pc, err := pgxpool.ParseConfig(bouncer.URL() + "&default_query_exec_mode=exec")
	require.NoError(t, err)
	var sent pgtest.Traffic
	sent.Watch(pc)

	ms := make([]*consumer.Message, 100)
	for i := range ms {
		ms[i] = sample(fmt.Sprint("m", i))
	}
	nothing := func(context.Context, pgx.Tx, []*consumer.Message) error { return nil }
	_, err = b.inboxOn(pc, inbox.Config{}).Process(replay.WithStoredSource(b.ctx), subscriber, ms, nothing)
	require.NoError(t, err)
	require.Equal(t, len(ms), b.Processed(t))
	require.Less(t, sent.Statements.Load(), int64(20))
}
