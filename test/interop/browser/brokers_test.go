package browser

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func repairFromKafka(t *testing.T, b *tab) {
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	source, err := kafka.New(topic.Config())
	require.NoError(t, err)
	b.repairFrom(source, topic.Name+"/0@0", func(id, body string) {
		headers := []kafkago.Header{{Key: kafka.HeaderID, Value: []byte(id)}}
		topic.Write(0, 0, kafkago.Message{Key: []byte("acct-4711"), Value: []byte(body), Headers: headers})
	})
}

func repairFromRabbitMQ(t *testing.T, b *tab) {
	url, queue := servers.RequireShared(t, "AMQP_URL"), "browser-"+rand.Text()
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	channel, err := conn.Channel()
	require.NoError(t, err)
	_, err = channel.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	require.NoError(t, err)
	t.Cleanup(func() {
		_, err := channel.QueueDelete(queue, false, false, false)
		require.NoError(t, err)
	})
	b.repairFrom(rabbitmq.Queue(url, queue), queue, func(id, body string) {
		m := amqp.Publishing{MessageId: id, Timestamp: time.Now(), Headers: amqp.Table{"ackafter-key": "acct-4711"}, Body: []byte(body)}
		require.NoError(t, channel.PublishWithContext(t.Context(), "", queue, false, false, m))
	})
}

// repairFrom edits a broken payment that blocks a second one. The broker then delivers the broken one again.
func (b *tab) repairFrom(source consumer.Source, position string, send func(id, body string)) {
	b.MustExec(b.t, "create table %s.bookings (cents int)")
	book := func(ctx context.Context, tx pgx.Tx, p struct{ Currency string }) error {
		if p.Currency != "EUR" {
			return consumer.Permanent(errors.New("unknown currency"))
		}
		return inbox.ExecOne(ctx, tx, b.SQL("insert into %s.bookings values (1)"))
	}
	b.runApp(func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "billing", Source: source, Handler: consumer.JSON(book)})
	})
	send("pay-1", operatortest.Broken)
	send("pay-2", operatortest.Repaired)
	b.await("the stored payments", "%s.failed_messages", 2)

	b.open(b.home + "/")
	b.lookUp("pay-1")
	b.requireText("#message", position)
	b.requireText("#blocker", "blocked: 1")
	b.edit(operatortest.Repaired)
	b.follow("Save and retry")
	b.MustElementR("#outcome", "Processed")
	b.RequireBooked(2)

	send("pay-1", operatortest.Broken)
	send("pay-3", operatortest.Repaired)
	b.await("the records", "%s.processed_messages where message_id = 'pay-3'", 1)
	b.RequireBooked(3)
	require.Zero(b.t, b.Int(b.t, "select count(*) from %s.failed_messages"))
}
