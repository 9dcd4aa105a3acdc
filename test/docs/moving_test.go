//go:build unix

package docs

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// The files moving_*_test.go follow each decision of these pages, with its code and a real broker.
const (
	movingPage   = "docs/existing-service.md"
	messagesPage = "docs/messages.md"
)

// A table's code is not a block, so TestGoBlocksCompile does not see it. A file has a test for a row if it
// quotes the row's first cell. The row's code must follow, before the next such quotation.
func TestEveryDecisionHasATestWithItsCode(t *testing.T) {
	t.Parallel()
	setting := regexp.MustCompile("`(c\\.\\w+ = [^`]+|\\w+: [^`]+)`")
	for heading, file := range map[string]string{"Choosing the ID": "moving_id_test.go", "Choosing a key": "moving_order_test.go"} {
		source := page(t, "test/docs/"+file)
		rows := tableOf(t, messagesPage, heading)
		var starts []int
		for _, row := range rows {
			start := strings.Index(source, strconv.Quote(row[0]))
			require.GreaterOrEqual(t, start, 0, "%s has no test for the row %q", file, row[0])
			starts = append(starts, start)
		}
		require.True(t, slices.IsSorted(starts), "%s must have its tests in the order of the rows", file)
		starts = append(starts, len(source))
		for i, row := range rows {
			for _, line := range setting.FindAllStringSubmatch(row[1], -1) {
				assert.True(t, strings.Contains(source[starts[i]:starts[i+1]], line[1]), "the test of %q does not run %s", row[0], line[1])
			}
		}
	}
}

// tableOf returns the cells of the first table below a heading of a page, without its header.
func tableOf(t *testing.T, path, heading string) (rows [][]string) {
	t.Helper()
	_, section, found := strings.Cut(page(t, path), "# "+heading+"\n")
	require.True(t, found, heading)
	_, table, found := strings.Cut(section, "---|\n")
	require.True(t, found, heading)
	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.SplitSeq(table, "\n") {
		rows = append(rows, strings.Split(strings.Trim(line, "| "), " | "))
	}
	return rows
}

type payment struct {
	ID      string `json:"payment_id"`
	Account int64  `json:"account"`
	Cents   int64  `json:"cents"`
}

// jsonMessage returns a message with a JSON body, and with headers from pairs of a name and a value.
func jsonMessage[T any](body T, headers ...string) *consumer.Message {
	encoded, err := json.Marshal(body)
	if err != nil {
		panic(err)
	}
	m := &consumer.Message{Body: encoded}
	for pair := range slices.Chunk(headers, 2) {
		m.Headers = append(m.Headers, consumer.Header{Key: pair[0], Value: []byte(pair[1])})
	}
	return m
}

// A broker is a topic with one partition, or a queue, that belongs to one test.
type broker interface {
	// send returns when the broker has stored the messages. On RabbitMQ, their Topic ends the routing key.
	send(ms ...*consumer.Message)
	source() consumer.Source
	// runOldWorker handles n messages with the broker's usual client. It acknowledges only the first,
	// like a worker that stops between its commits and its acknowledgements.
	runOldWorker(n int, handle oldHandler)
}

// An oldHandler gets a message's body, and a function that computes its ID as the page's level 1 does.
type oldHandler func(body []byte, idBy func(consumer.IDFunc) (string, error))

// brokerKinds creates a broker by its name.
type brokerKinds map[string]func(*testing.T) broker

func onKafka() brokerKinds {
	return brokerKinds{"kafka": func(t *testing.T) broker { return newTopic(t) }}
}

func onRabbitMQ() brokerKinds {
	return brokerKinds{"rabbitmq": func(t *testing.T) broker { return newQueue(t) }}
}

func onBoth() brokerKinds {
	return brokerKinds{"kafka": onKafka()["kafka"], "rabbitmq": onRabbitMQ()["rabbitmq"]}
}

// run runs test in parallel with a new broker of each kind.
func (kinds brokerKinds) run(t *testing.T, test func(*testing.T, broker)) {
	for name, create := range kinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, create(t))
		})
	}
}

type kafkaTopic struct{ *kafkatest.Topic }

func newTopic(t *testing.T) kafkaTopic {
	return kafkaTopic{kafkatest.New(t, kafkatest.Brokers(t), 1)}
}

func (k kafkaTopic) send(ms ...*consumer.Message) {
	require.NoError(k.T, k.Publish(k.T.Context(), ms...))
}

func (k kafkaTopic) source() consumer.Source { return kafka.Group(k.Brokers, k.Group, k.Name) }

func (k kafkaTopic) runOldWorker(n int, handle oldHandler) {
	ctx, cancel := context.WithTimeout(k.T.Context(), poll.Timeout)
	defer cancel()
	reader := kafkago.NewReader(kafkago.ReaderConfig{Brokers: k.Brokers, GroupID: k.Group, Topic: k.Name, MaxWait: 50 * time.Millisecond})
	defer reader.Close()
	for i := range n {
		record, err := reader.FetchMessage(ctx)
		require.NoError(k.T, err)
		handle(record.Value, func(messageID consumer.IDFunc) (string, error) {
			id, err := messageID(kafka.NewMessage(record)) // or rabbitmq.NewMessage(delivery)
			return id, err
		})
		if i == 0 {
			require.NoError(k.T, reader.CommitMessages(ctx, record))
		}
	}
}

// rabbitQueue gets the messages of the exchange amq.topic whose routing key begins with its name.
type rabbitQueue struct {
	t         *testing.T
	url, name string
	channel   *amqp.Channel
}

func newQueue(t *testing.T) rabbitQueue {
	url, channel := openChannel(t)
	name := declareQueue(t, channel)
	require.NoError(t, channel.QueueBind(name, name+".*", "amq.topic", false, nil))
	require.NoError(t, channel.Confirm(false))
	return rabbitQueue{t, url, name, channel}
}

func (q rabbitQueue) send(ms ...*consumer.Message) {
	for _, m := range ms {
		publishing := amqp.Publishing{MessageId: m.ID, Body: m.Body, Headers: amqp.Table{}}
		for _, h := range m.Headers {
			publishing.Headers[h.Key] = string(h.Value)
		}
		confirmation, err := q.channel.PublishWithDeferredConfirm("amq.topic", q.name+"."+cmp.Or(m.Topic, "paid"), false, false, publishing)
		require.NoError(q.t, err)
		confirmed, err := confirmation.WaitContext(q.t.Context())
		require.NoError(q.t, err)
		require.True(q.t, confirmed)
	}
}

func (q rabbitQueue) source() consumer.Source { return rabbitmq.Queue(q.url, q.name) }

func (q rabbitQueue) runOldWorker(n int, handle oldHandler) {
	_, channel := openChannel(q.t)
	defer channel.Close()
	for i := range n {
		delivery, found, err := channel.Get(q.name, false)
		require.NoError(q.t, err)
		require.True(q.t, found)
		handle(delivery.Body, func(messageID consumer.IDFunc) (string, error) { return messageID(rabbitmq.NewMessage(delivery)) })
		if i == 0 {
			require.NoError(q.t, delivery.Ack(false))
		}
	}
}
