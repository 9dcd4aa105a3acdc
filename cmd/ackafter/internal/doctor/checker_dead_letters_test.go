package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// A deadLetterCase describes a queue, and the exchange that gets its dead letters. A producer sends it the key order.placed.
type deadLetterCase struct {
	source, bound string // the type of the producer's exchange and the queue's binding; empty for the default exchange
	key           string // dead-letter-routing-key; SINK and SELF are the names of the two queues
	kind          string // the type of the dead-letter exchange; empty for the default exchange, "missing" if it is not declared
	binding       string // of the dead-letter queue, or "none"
	via           string // an exchange of the type fanout before that queue: "binding", "alternate" or "policy"
	retry         string // where a queue with a TTL sends the messages; its name is RETRY
	want          Level
}

var deadLetterCases = map[string]deadLetterCase{
	"own key":                  {source: "fanout", key: "dead", kind: "direct", binding: "dead", want: OK},
	"misspelled key":           {source: "fanout", key: "deads", kind: "direct", binding: "dead", want: Problem},
	"original key":             {source: "direct", bound: "order.placed", kind: "direct", binding: "order.placed", want: OK},
	"another key":              {source: "direct", bound: "order.placed", kind: "direct", binding: "dead", want: Problem},
	"pattern as a direct key":  {source: "topic", bound: "order.*", kind: "direct", binding: "order.*", want: Problem},
	"wider pattern":            {source: "topic", bound: "order.*", kind: "topic", binding: "order.#", want: OK},
	"narrower pattern":         {source: "topic", bound: "order.#", kind: "topic", binding: "order.*.*", want: Problem},
	"any key into direct":      {source: "fanout", kind: "direct", binding: "dead", want: Problem},
	"any key into fanout":      {source: "fanout", kind: "fanout", want: OK},
	"queue's name":             {kind: "direct", binding: "SELF", want: OK},
	"unbound fanout":           {kind: "fanout", binding: "none", want: Problem},
	"missing exchange":         {kind: "missing", binding: "none", want: Problem},
	"default exchange":         {key: "SINK", binding: "none", want: OK},
	"missing queue":            {key: "nowhere", binding: "none", want: Problem},
	"cycle":                    {key: "SELF", binding: "none", want: Problem},
	"cycle without a key":      {binding: "none", want: Problem},
	"retry queue":              {key: "RETRY", binding: "none", retry: "SINK", want: OK},
	"retry queue, back":        {key: "RETRY", binding: "none", retry: "SELF", want: Problem},
	"retry queue, to itself":   {key: "RETRY", binding: "none", retry: "RETRY", want: Problem},
	"retry queue, dead end":    {key: "RETRY", binding: "none", retry: "nowhere", want: Problem},
	"second exchange":          {key: "dead", kind: "direct", binding: "dead", via: "binding", want: OK},
	"second exchange, unbound": {key: "dead", kind: "direct", binding: "none", via: "binding", want: Problem},
	"alternate":                {source: "fanout", kind: "direct", via: "alternate", want: OK},
	"alternate, unbound":       {source: "fanout", kind: "direct", binding: "none", via: "alternate", want: Problem},
	"alternate in a policy":    {source: "fanout", kind: "direct", via: "policy", want: OK},
	"headers":                  {kind: "headers", want: Note},
}

// compareDeadLetters lets each queue drop a message, and compares its fate with the verdict of check.
func compareDeadLetters(t *testing.T, d Deployment, api, amqpURL string) {
	conn, err := amqp.Dial(amqpURL)
	require.NoError(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(t, err)
	require.NoError(t, ch.Confirm(false))
	d.RabbitMQ = RabbitMQ{URL: api, VHost: "/"}
	for name, c := range deadLetterCases {
		exchange, key := c.declare(t, ch, api, name)
		confirmation, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{})
		require.NoError(t, err)
		require.True(t, confirmation.Wait())
		d.RabbitMQ.Queues = append(d.RabbitMQ.Queues, name)
	}
	length := func(queue string) int {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		require.NoError(t, err)
		return q.Messages
	}
	findings := Check(t.Context(), d)
	for name, c := range deadLetterCases {
		i := slices.IndexFunc(findings, func(f Finding) bool {
			return f.Subject == "queue "+name && strings.Contains(f.Text, "dead-letter exchange")
		})
		require.GreaterOrEqual(t, i, 0, name)
		assert.Equal(t, c.want, findings[i].Level, "%s: %s", name, findings[i].Text)
		poll.Equal(t, "the length of "+name, 0, func() int { return length(name) }) // a queue passes a dead letter on before it answers
		if c.want == Problem {
			assert.Zero(t, length(name+" sink"), name)
		} else {
			poll.Equal(t, "the dead letters of "+name, 1, func() int { return length(name + " sink") })
		}
	}
}

// declare returns where a producer sends.
func (c deadLetterCase) declare(t *testing.T, ch *amqp.Channel, api, name string) (exchange, key string) {
	sink, dead, second := name+" sink", name+" dead", name+" second"
	expand := strings.NewReplacer("SINK", sink, "SELF", name, "RETRY", name+" retry").Replace
	declareExchange := func(name, kind string, arguments amqp.Table) {
		require.NoError(t, ch.ExchangeDeclare(name, kind, true, false, false, false, arguments))
	}
	switch {
	case c.kind == "":
		dead = ""
	case c.via == "alternate":
		declareExchange(dead, c.kind, amqp.Table{"alternate-exchange": second})
	case c.kind != "missing":
		declareExchange(dead, c.kind, nil)
	}
	arguments := amqp.Table{"x-max-length": 0, "x-dead-letter-exchange": dead}
	if c.key != "" {
		arguments["x-dead-letter-routing-key"] = expand(c.key)
	}
	for queue, arguments := range map[string]amqp.Table{name: arguments, sink: nil} {
		_, err := ch.QueueDeclare(queue, true, false, false, false, arguments)
		require.NoError(t, err)
	}
	if c.retry != "" {
		_, err := ch.QueueDeclare(expand("RETRY"), true, false, false, false,
			amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": expand(c.retry)})
		require.NoError(t, err)
	}
	last := dead
	if c.via != "" {
		last = second
		declareExchange(second, "fanout", nil)
	}
	switch c.via {
	case "binding":
		require.NoError(t, ch.ExchangeBind(second, c.key, dead, false, nil))
	case "policy":
		request(t, api, "PUT", "policies/%2F/alternate", fmt.Sprintf(`{"pattern": %q, "definition": {"alternate-exchange": %q}}`, dead, second))
	}
	if c.binding != "none" {
		require.NoError(t, ch.QueueBind(sink, expand(c.binding), last, false, nil))
	}
	if c.source == "" {
		return "", name
	}
	declareExchange(name, c.source, nil)
	require.NoError(t, ch.QueueBind(name, c.bound, name, false, nil))
	return name, "order.placed"
}

// matchesTopic is the definition of a topic exchange's patterns.
func matchesTopic(pattern, key []string) bool {
	switch {
	case len(pattern) == 0:
		return len(key) == 0
	case pattern[0] == "#":
		return matchesTopic(pattern[1:], key) || (len(key) > 0 && matchesTopic(pattern, key[1:]))
	}
	return len(key) > 0 && (pattern[0] == "*" || pattern[0] == key[0]) && matchesTopic(pattern[1:], key[1:])
}

// sentences returns every list of up to n words.
func sentences(n int, words ...string) [][]string {
	all := [][]string{nil}
	for i := 0; len(all[i]) < n; i++ {
		for _, w := range words {
			all = append(all, append(slices.Clone(all[i]), w))
		}
	}
	return all
}

func TestAllShortPatternsAgreeWithTheirKeys(t *testing.T) {
	t.Parallel()
	patterns, keys := sentences(3, "a", "b", "*", "#"), sentences(5, "a", "b", "c")
	for _, a := range patterns {
		for _, b := range patterns {
			inBoth := slices.ContainsFunc(keys, func(key []string) bool { return matchesTopic(a, key) && matchesTopic(b, key) })
			onlyInB := slices.ContainsFunc(keys, func(key []string) bool { return matchesTopic(b, key) && !matchesTopic(a, key) })
			first, second := topicKeys(strings.Join(a, ".")), topicKeys(strings.Join(b, "."))
			require.Equal(t, inBoth, first.overlaps(second), "%v, %v", a, b)
			if first.covers(second) || !second.isPattern {
				require.Equal(t, !onlyInB, first.covers(second), "%v, %v", a, b)
			}
		}
	}
}
