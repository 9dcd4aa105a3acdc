//go:build unix

package docs

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
)

// The cases are rows of "Changing a setting, an ID or a key" in docs/messages.md. Before the change, "sent" fails,
// and "confirmed" follows it. After the change, "returned" arrives for the same account, and then another account's message.
func TestStoredMessagesAfterAChangeOfOrder(t *testing.T) {
	t.Parallel()
	byAccount := func(c *consumer.Config[pgx.Tx]) { c.Key = accountKey }
	oneForAll := func(c *consumer.Config[pgx.Tx]) {
		c.Key = func(*consumer.Message) []byte { return []byte("all") }
	}
	for name, tc := range map[string]struct {
		before, after ackafter.Consumer
		want          []string
	}{
		"Unordered to true": {
			before: ackafter.Consumer{Configure: byAccount},
			after:  ackafter.Consumer{Configure: byAccount, Unordered: true},
			want:   []string{"returned", "other", "sent", "confirmed"},
		},
		"Unordered to false": {
			before: ackafter.Consumer{Configure: byAccount, Unordered: true},
			after:  ackafter.Consumer{Configure: byAccount},
			want:   []string{"confirmed", "other", "sent", "returned"},
		},
		"a first key": {
			after: ackafter.Consumer{Configure: byAccount},
			want:  []string{"confirmed", "returned", "other", "sent"},
		},
		"another key": {
			before: ackafter.Consumer{Configure: oneForAll},
			after:  ackafter.Consumer{Configure: byAccount},
			want:   []string{"returned", "other", "sent", "confirmed"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue := newQueue(t)
			p := newPayouts(t, handlerError)
			start := func(c ackafter.Consumer) (stop func()) {
				c.Source = queue.source()
				c.Handler = p.handler()
				return p.replica().start(c)
			}
			stop := start(tc.before)
			queue.send(status("sent", 7, ""), status("confirmed", 7, ""))
			p.awaitRows(2, "processed_messages")
			stop()

			start(tc.after)
			queue.send(status("returned", 7, ""), status("other", 8, ""))
			p.awaitEffect("other")
			p.repair()
			p.awaitRetries()
			require.Equal(t, tc.want, p.effects())
		})
	}
}

func TestCopiesTakeEffectAgainAfterAChangeOfID(t *testing.T) {
	t.Parallel()
	queue := newQueue(t)
	p := newPayouts(t, handlerError)
	stop := p.start(ackafter.Consumer{Source: queue.source(), Handler: p.handler()})
	processed, stored := status("created", 7, ""), status("sent", 7, "")
	queue.send(processed, stored)
	p.awaitRows(1, "failed_messages")
	stop()

	p.repair()
	p.replica().start(ackafter.Consumer{Source: queue.source(), Handler: p.handler(), Configure: func(c *consumer.Config[pgx.Tx]) {
		c.MessageID = bodyHash
	}})
	queue.send(processed, stored)
	p.awaitEffect("sent")
	p.awaitRetries()
	require.ElementsMatch(t, []string{"created", "created", "sent", "sent"}, p.effects())
}
