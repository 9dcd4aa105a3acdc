//go:build unix

package docs

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestREADMEWorkerWarnsOnlyOfAPaymentWithoutAnAmount(t *testing.T) {
	t.Parallel()
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	db.MustExec(t, "create table public.accounts as select 7::bigint as id, 0::bigint as balance")
	amqpURL, ch := openChannel(t)
	queue := declareQueue(t, ch)
	publish := func(id, body string) {
		require.NoError(t, ch.Publish("", queue, false, false, amqp.Publishing{MessageId: id, Timestamp: time.Now(), Body: []byte(body)}))
	}
	sh := shell{t, root}
	program := sh.build(strings.Replace(firstProgram(t, "README.md"), "payments", queue, 1))
	run := func(until func() bool) string {
		worker := sh.run(`exec "$PROGRAM"`, "PROGRAM="+program, "DATABASE_URL="+database, "AMQP_URL="+amqpURL)
		worker.interruptOnce(until)
		return worker.wait()
	}

	publish("valid", `{"account": 7, "cents": 250}`)
	require.NotContains(t, run(func() bool { return booked(t, database) }), "WARN")

	publish("misspelled", `{"account": 7, "amount_cents": 250}`)
	log := run(func() bool { return db.Int(t, "select count(*) from ackafter.processed_messages") == 2 })
	require.Contains(t, log, "the payment has no amount")
	require.Equal(t, 1, db.Int(t, "select count(*) from ackafter.failed_messages where reason = 'permanent'"))
}

func TestREADMEWorkerAppliesKafkaPaymentsOnce(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, kafkatest.Brokers(t), 1)
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	db.MustExec(t, "create table public.accounts as select 7::bigint as id, 0::bigint as balance")
	for _, id := range []string{"a", "a", "b"} {
		headers := []kafkago.Header{{Key: "message-id", Value: []byte(id)}}
		topic.Write(0, 0, kafkago.Message{Headers: headers, Value: []byte(`{"account": 7, "cents": 250}`)})
	}

	line := regexp.MustCompile(`source := kafka\..*`).FindString(page(t, "README.md"))
	require.NotEmpty(t, line)
	names := strings.NewReplacer(`"billing"`, strconv.Quote(topic.Group), `"payments"`, strconv.Quote(topic.Name))
	program := strings.Replace(firstProgram(t, "README.md"), `brokers/rabbitmq"`, `brokers/kafka"; "strings"`, 1)
	program = regexp.MustCompile(`source := rabbitmq\..*`).ReplaceAllLiteralString(program, names.Replace(line))
	sh := shell{t, root}
	worker := sh.run(`exec "$PROGRAM"`, "PROGRAM="+sh.build(program), "DATABASE_URL="+database, "KAFKA_BROKERS="+strings.Join(topic.Brokers, ","))
	worker.interruptOnce(func() bool { return topic.Committed(0) == 3 })
	worker.wait()

	require.Equal(t, 500, db.Int(t, "select balance from public.accounts"))
	require.Equal(t, 2, db.Int(t, "select count(*) from ackafter.processed_messages"))
}
