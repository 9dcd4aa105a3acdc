package consumertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// This is blockedOrder after its author has followed the hint.
func TestReorderingLetsOtherTopicsPassAnEarlyMessage(t *testing.T) {
	t.Parallel()
	c := blockedOrder()
	for i, topic := range []string{"created", "updated", "updated", "shipped"} {
		c.Messages[i].Topic = topic
	}
	config := c.Worker(consumertest.Env{})
	postponing := config.Handler
	config.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		return consumer.TooEarly(time.Minute, time.Hour, postponing.Handle(ctx, tx, m))
	})
	c.Worker = func(consumertest.Env) consumer.Config[pgx.Tx] { return config }
	c.DatabaseURL = pgtest.URL(t)
	c.Except = consumertest.AllBut("reordered_across_keys")
	consumertest.Run(t, c)
}
