package rabbitmq_test

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
)

// Errors never reveal part of the password, even from a malformed URL.
func TestInvalidURL(t *testing.T) {
	for url, want := range map[string]string{
		"":                                                           "Config.URL is empty",
		"localhost":                                                  "has no scheme",
		"guest:s3cr3t@localhost":                                     "has no scheme",
		"http://guest:s3cr3t@localhost":                              `scheme "http": it must be amqp or amqps`,
		"ampq://guest:s3cr3t@localhost":                              `scheme "ampq": it must be amqp or amqps`,
		"amqp://guest:s3cr3t@":                                       "has no host",
		"amqp://":                                                    "has no host",
		"amqp:///vhost":                                              "has no host",
		"amqp://guest:s3cr3t@localhost:0":                            "the port 0",
		"amqp://guest:s3cr3t@localhost:65536":                        "the port 65536",
		"amqp://guest:s3cr3t@localhost:amqp":                         "percent-encoded",
		"amqp://guest:s3%zzcr3t@localhost":                           "percent-encoded",
		"amqp://guest:s3/cr3t@localhost":                             "percent-encoded",
		"amqp://guest:12/cr3t@localhost":                             "percent-encoded",
		"amqp://guest:12?cr3t@localhost":                             "percent-encoded",
		"amqp://guest:12#cr3t@localhost":                             "percent-encoded",
		"amqp://guest:s3 cr3t@localhost":                             "percent-encoded",
		"amqp://guest:x@s3/cr3t@localhost/vhost":                     "percent-encoded",
		"amqp://guest:x@s3?cr3t@localhost/vhost":                     "percent-encoded",
		"amqp://guest:x@b?heartbeat=cr3t@localhost/vhost":            "percent-encoded",
		"amqp://guest:s3cr3t@localhost/vhost#":                       "",
		"amqp://guest:s3cr3t@localhost?heartbeat=x":                  "heartbeat is not an uint16",
		"amqp://guest:s3cr3t@localhost?auth_mechanism=magic":         `auth_mechanism "magic"`,
		"amqp://guest:p%40ss%2Fw%3Ard%23%3F%25@localhost:5672/a%2Fb": "",
		"amqps://guest:p%40ss@[::1]/":                                "",
	} {
		_, err := rabbitmq.New(rabbitmq.Config{URL: url, Queue: "orders"})
		switch {
		case err == nil && want != "":
			t.Errorf("%s: accepted", url)
		case err != nil && (want == "" || !strings.Contains(err.Error(), want)):
			t.Errorf("%s: got %q, want %q", url, err, want)
		case err != nil && (strings.Contains(err.Error(), "s3") || strings.Contains(err.Error(), "cr3t") || strings.Contains(err.Error(), "%zz")):
			t.Errorf("%s: the error gives the password away: %v", url, err)
		}
	}
}

func TestInvalidConfig(t *testing.T) {
	const valid = "amqp://localhost"
	for _, c := range []struct {
		config rabbitmq.Config
		want   []string
	}{
		{rabbitmq.Config{}, []string{"Config.URL is empty", "Config.Queue is empty"}},
		{rabbitmq.Config{URL: valid, Queue: strings.Repeat("q", 256)}, []string{"Config.Queue has 256 bytes"}},
		{rabbitmq.Config{URL: valid, Queue: "q", Prefetch: -1}, []string{"Config.Prefetch is -1"}},
		{rabbitmq.Config{URL: valid, Queue: "q", Prefetch: 65536}, []string{"Config.Prefetch is 65536"}},
		{rabbitmq.Config{URL: valid, Queue: "q", ConsumerTag: strings.Repeat("t", 201)}, []string{"Config.ConsumerTag has 201"}},
		{rabbitmq.Config{URL: valid, Queue: "q", AMQP: amqp.Config{Recovery: &amqp.Recovery{}}}, []string{"Config.AMQP.Recovery must be nil"}},
		{rabbitmq.Config{URL: valid, Queue: "q", ConsumerArguments: amqp.Table{"x": struct{}{}}}, []string{"Config.ConsumerArguments cannot be sent"}},
		{rabbitmq.Config{URL: valid, Queue: "q", DialTimeout: -1, WriteTimeout: -1, CloseTimeout: -1, Backoff: consumer.Backoff{Min: -1, Max: -2}},
			[]string{"Config.DialTimeout", "Config.WriteTimeout", "Config.CloseTimeout", "Config.Backoff.Min", "Config.Backoff.Max is -2ns"}},
		{rabbitmq.Config{URL: valid, Queue: "q", Backoff: consumer.Backoff{Min: time.Minute, Max: time.Second}}, []string{"Config.Backoff.Max is 1s"}},
		{rabbitmq.Config{URL: valid, Queue: "q", Declare: &rabbitmq.Topology{
			Type: "stream", DeadLetterRoutingKey: "k", ConsumerTimeout: -1,
			Arguments: amqp.Table{"x": struct{}{}, "x-queue-type": "quorum"},
			Bindings:  []rabbitmq.Binding{{Arguments: amqp.Table{"x": struct{}{}}}},
		}}, []string{
			`Declare.Type is "stream"`, "Declare.DeadLetterRoutingKey needs", "Declare.ConsumerTimeout",
			"Declare.Arguments cannot be sent", "Declare.Arguments repeats x-queue-type",
			"Declare.Bindings[0]: the Exchange is empty", "Declare.Bindings[0]: the Arguments cannot be sent",
		}},
		{rabbitmq.Config{URL: valid, Queue: "q", Declare: &rabbitmq.Topology{Type: "classic", DeliveryLimit: 3}}, []string{"Declare.DeliveryLimit is for quorum"}},
		{rabbitmq.Config{URL: valid, Queue: "q", Declare: &rabbitmq.Topology{Bindings: []rabbitmq.Binding{{Exchange: "e", RoutingKey: strings.Repeat("k", 256)}}}},
			[]string{"Declare.Bindings[0]: the Exchange has 1 bytes and the RoutingKey 256"}},
	} {
		_, err := rabbitmq.New(c.config)
		for _, want := range c.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}

// Queue has no error to return: it is kept for Validate, Check and Run.
func TestQueueDefersConfigErrors(t *testing.T) {
	s := rabbitmq.Queue("amqp://localhost", "")
	for name, err := range map[string]error{
		"Validate": s.Validate(), "Run": s.Run(t.Context(), nil), "Check": s.Check(t.Context(), plan(t)),
	} {
		if err == nil || !strings.Contains(err.Error(), "Config.Queue is empty") {
			t.Errorf("%s returns %v", name, err)
		}
	}
	if err := rabbitmq.Queue("amqp://localhost", "orders").Validate(); err != nil {
		t.Error(err)
	}
	if s.System() != "rabbitmq" || s.Health() == nil {
		t.Errorf("System %q, Health %v", s.System(), s.Health())
	}
}

func TestZeroSource(t *testing.T) {
	var s rabbitmq.Source
	for _, err := range []error{s.Validate(), s.Health(), s.Run(t.Context(), nil), s.Check(t.Context(), plan(t))} {
		if err == nil || !strings.Contains(err.Error(), "create the source with Queue or New") {
			t.Error(err)
		}
	}
}

func TestTypedNilIsRejected(t *testing.T) {
	t.Parallel()
	const url = "amqp://127.0.0.1"
	for _, auth := range []amqp.Authentication{nil, (*amqp.PlainAuth)(nil)} {
		client := amqp.Config{SASL: []amqp.Authentication{auth}}
		_, source := rabbitmq.New(rabbitmq.Config{URL: url, Queue: "q", AMQP: client})
		_, publisher := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: url, AMQP: client})
		_, deadLetter := rabbitmq.NewDeadLetter(rabbitmq.DeadLetterConfig{URL: url, Exchange: "x", AMQP: client})
		for _, err := range []error{source, publisher, deadLetter} {
			if err == nil || !strings.Contains(err.Error(), "Config.AMQP.SASL[0] is nil") {
				t.Errorf("%T: got %v", auth, err)
			}
		}
	}
	for _, v := range []consumer.Validator{(*rabbitmq.Source)(nil), (*rabbitmq.Publisher)(nil), (*rabbitmq.DeadLetter)(nil)} {
		if v.Validate() == nil {
			t.Errorf("a nil %T is valid", v)
		}
	}
}

// An app rejects two consumers with a common subscription, and queues of different vhosts are not one.
func TestSubscriptionsNameTheVhostInUse(t *testing.T) {
	t.Parallel()
	subscriptions := func(url, vhost string) []string {
		return newSource(t, rabbitmq.Config{URL: url, Queue: "orders", AMQP: amqp.Config{Vhost: vhost}}).Subscriptions()
	}
	require.NotEqual(t, subscriptions("amqp://localhost", "eu"), subscriptions("amqp://localhost", "us"))
	require.Equal(t, subscriptions("amqp://localhost/eu", ""), subscriptions("amqp://localhost", "eu"))
}
