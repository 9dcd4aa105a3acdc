package recipes

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

func TestAutoscalingQueryCountsTheKeysWithDueWork(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/deploying.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "## Autoscaling")
	_, query, _ := strings.Cut(section, "```sql")
	query, _, _ = strings.Cut(query, "```")
	f := newFixture(t)
	write := func(destination, key string, notBefore time.Time) {
		f.inTx(func(ctx context.Context, tx pgx.Tx) error {
			return outbox.Write(ctx, tx, outbox.Event{Destination: destination, Topic: "mail", Key: key, NotBefore: notBefore})
		})
	}
	stop := f.start(2, func(app *ackafter.App) {
		fail := func(context.Context, pgx.Tx, *consumer.Message) error { return errors.New("the mailbox is full") }
		app.Consume(ackafter.Consumer{Name: "mail", Source: app.Local("mail"), Handler: consumer.HandlerFunc[pgx.Tx](fail)})
	})
	write("mail", "failed", time.Time{})
	f.drain()
	stop()
	require.Zero(t, f.db.Int(t, query), "the retry is not due")

	f.exec(`update ackafter.failed_messages set next_attempt_at = now()`)
	for _, key := range []string{"failed", "busy", "busy", "", ""} {
		write("mail", key, time.Time{})
	}
	write("mail", "due", time.Now().Add(-time.Minute))
	write("mail", "tomorrow", time.Now().Add(24*time.Hour))
	write("exports", "another consumer's", time.Time{})
	require.Equal(t, 5, f.db.Int(t, query), "the keys failed, busy and due, and two commands without one")

	f.exec(`insert into ackafter.pauses (subscriber_id, topic, reason, actor) values ('mail', '', '', '')`)
	require.Zero(t, f.db.Int(t, query))
}
