//go:build unix

package runbook

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	operations "github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/webhook"
)

// protected has the payouts that test each item of the page's list.
var protected = map[string][]string{
	"Kafka messages that a rewind reads again":                                       {"kafka"},
	"Commands, incoming webhooks and failed messages that wait in the backup":        {"command", "webhook", "failed"},
	"Events that are still scheduled in the backup, if the app itself consumes them": {"local-timer", "queued-timer"},
	"Commands and events that any of these write for the app itself":                 {"command-of-kafka", "event-of-kafka", "event-of-command", "command-of-queued-timer"},
}

// unprotected has examples of everything else.
var unprotected = []string{"resent-message", "resent-request", "event-in-outbox"}

// Each kind of work makes a payout without a key after the backup, and runs again after the restore.
//
// Guarantee: C13.
func TestBoundary(t *testing.T) {
	t.Parallel()
	want := map[string]int{}
	items := regexp.MustCompile(`(?m)^- (.*)`).FindAllStringSubmatch(section(t, "What is protected"), -1)
	require.Len(t, items, len(protected))
	for _, item := range items {
		require.Contains(t, protected, item[1])
		for _, name := range protected[item[1]] {
			want["payout "+name] = 1
		}
	}
	for _, name := range unprotected {
		want["payout "+name] = 2
	}

	server := pgtest.URL(t)
	s := newShop(t, server)
	s.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
	s.queue = newQueue(t)
	s.storeWaitingWork()
	backup := copyDatabase(t, server, s.url)
	startAndSend := func() {
		s.start(s.consumeKafka, s.consumeCommands, s.consumeQueue(s.queue), s.consumeWebhooks, s.publishToRabbitMQ)
		s.await(0, "ackafter.checkpoints where server = 'restored'") // an earlier command would count as waiting in the backup
		s.queue.send("payout resent-message")
		s.request("payout resent-request")
	}

	startAndSend()
	s.produce("payout kafka", "defer command-of-kafka", "relay event-of-kafka")
	s.await(len(want), "booked")
	s.stop()

	s.url = backup
	s.start() // without workers
	require.NoError(t, operations.DeclareRestore(t.Context(), s.app.Pool(), "ackafter", ""))
	_, err := operations.EndRecovery(t.Context(), s.app.Pool(), "ackafter", "", "")
	require.NoError(t, err)
	s.stop()
	startAndSend()
	s.await(len(want), "ackafter.steps where state = 'done' or error = '"+replay.StepError+"'")
	s.stop()
	assert.Equal(t, want, s.provider.effects)
}

// storeWaitingWork leaves a checkpoint, and every kind of work that can wait in the database.
func (s *shop) storeWaitingWork() {
	s.provider.setUnreachable("failed")
	s.start(s.consumeKafka, s.consumeQueue(s.queue))
	s.exec(tables)
	s.produce("scan parcel 1")
	s.queue.send("payout failed")
	s.await(1, "ackafter.checkpoints where next_offset = 1")
	s.await(1, "ackafter.failed_messages")
	s.stop()
	s.provider.setUnreachable("")

	s.start() // without workers
	s.exec("update ackafter.failed_messages set next_attempt_at = now()")
	response := httptest.NewRecorder()
	s.endpoint().ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", strings.NewReader("payout webhook")))
	require.Less(s.t, response.Code, http.StatusMultipleChoices)
	scheduled := func(e outbox.Event) outbox.Event {
		e.NotBefore = time.Now().Add(time.Hour)
		return e
	}
	require.NoError(s.t, pgx.BeginFunc(s.t.Context(), s.app.Pool(), func(tx pgx.Tx) error {
		return outbox.Write(s.t.Context(), tx,
			command("1", "payout command"),
			command("2", "relay event-of-command"),
			scheduled(command("3", "payout local-timer")),
			scheduled(s.queue.event("payout queued-timer")),
			scheduled(s.queue.event("defer command-of-queued-timer")),
			s.queue.event("payout event-in-outbox"),
		)
	}))
	s.stop()
	s.makeExpiriesDue()
}

func (s *shop) endpoint() *webhook.Endpoint {
	accept := func(_ *http.Request, body []byte) (webhook.Delivery, error) {
		return webhook.Delivery{ID: string(body)}, nil
	}
	endpoint, err := s.app.Webhook(webhook.Config{Name: "partner", Verifier: webhook.VerifierFunc(accept)})
	require.NoError(s.t, err)
	return endpoint
}

func (s *shop) consumeWebhooks() {
	s.app.Consume(ackafter.Consumer{Name: "webhooks", Source: s.endpoint(), Handler: s.handler()})
}

func (s *shop) publishToRabbitMQ() {
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: s.queue.url})
	require.NoError(s.t, err)
	s.app.Publish(publisher)
}
