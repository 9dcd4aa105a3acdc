//go:build unix

package docs

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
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
