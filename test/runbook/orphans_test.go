//go:build unix

package runbook

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

// Four charges succeed but time out, and staff close three of their orders before the retry, which sets those commands
// aside. The operator settles one as its message says, and discards the others, whose charges become orphans. The operator
// follows "Orphans" in docs/operating.md, in the order of its list. Each command has the ID of its order.
func testOrphans(t *testing.T, cli string) {
	t.Parallel()
	c := checkout{&operator{shop: newShop(t, pgtest.URL(t)), cli: cli, directory: t.TempDir()}}
	c.timeOutCharges("open", "closed", "retried", "unwanted")
	c.exec(`update orders set status = 'canceled' where id <> 'open'`)
	c.run("ackafter failures retry retried unwanted")
	const stopped = "ackafter.failed_messages where next_attempt_at is null and error like '%would commit without%'"
	c.await(2, stopped)

	booked := shellBlocks(sectionOf(t, "operating.md", "An uncertain step"))[0]
	refunded := regexp.MustCompile(`--result .*`).ReplaceAllString(booked, "--no-effect")
	resolve := func(command, id string) { c.run(strings.ReplaceAll(command, "pay-1042", id)) }
	for _, item := range regexp.MustCompile(`(?m)^\d\. (\w+)`).FindAllStringSubmatch(sectionOf(t, "operating.md", "Orphans"), -1) {
		switch item[1] {
		case "First":
			for _, id := range c.listed("ackafter steps") {
				resolve(booked, id)
			}
			c.run("ackafter failures retry --subscriber orders --yes")
			c.await(3, stopped)
			c.await(3, "ackafter.failed_messages")

			c.exec(bookPaymentSQL, "retried")
			keep := regexp.MustCompile(`ackafter steps resolve .*'RESULT'.*`).FindString(c.run("ackafter message retried"))
			c.run(strings.Replace(keep, "RESULT", `"ch_1"`, 1))
			c.run("ackafter failures retry retried")
			c.await(2, "ackafter.failed_messages")
			c.run("ackafter failures discard --subscriber orders --note closed --yes --despite-steps")
		case "List":
			require.ElementsMatch(t, []string{"closed", "unwanted"}, c.listed("ackafter steps orphans"))
		case "Book": // and refund "unwanted"
			c.exec(bookPaymentSQL, "closed")
		case "Resolve":
			resolve(booked, "closed")
			resolve(refunded, "unwanted")
		default:
			t.Fatalf("the test does not know the instruction %q", item[0])
		}
	}

	require.Empty(t, c.listed("ackafter steps"))
	require.Empty(t, c.listed("ackafter steps orphans"))
	require.ElementsMatch(t, []string{"open", "closed", "retried"}, c.texts("select order_id from payments"))
	c.stop()
	require.Equal(t, map[string]int{"open": 1, "closed": 1, "retried": 1, "unwanted": 1}, c.provider.effects)
}

// timeOutCharges starts the service, and returns once each order is charged and its command is set aside.
func (c *checkout) timeOutCharges(orders ...string) {
	c.provider.timesOut = true
	withoutRetries := func(cfg *consumer.Config[pgx.Tx]) {
		cfg.Classify = consumer.Permanent
	}
	c.start(func() {
		c.app.Consume(ackafter.Consumer{Name: "orders", Source: c.app.Local("orders"), Handler: c.decide(c.app.Steps()), Configure: withoutRetries})
	})
	c.exec(checkoutTables)
	for _, order := range orders {
		c.exec(`insert into orders values ($1, 'open')`, order)
		require.NoError(c.t, pgx.BeginFunc(c.t.Context(), c.app.Pool(), func(tx pgx.Tx) error {
			return outbox.Write(c.t.Context(), tx, command(order, "charge "+order))
		}))
	}
	c.await(len(orders), "ackafter.failed_messages")
}

// listed returns the IDs of the steps that a command lists.
func (o *operator) listed(command string) (ids []string) {
	var list struct{ Rows []struct{ ID string } }
	require.NoError(o.t, json.Unmarshal([]byte(o.run(command+" --json")), &list))
	for _, row := range list.Rows {
		ids = append(ids, row.ID)
	}
	return ids
}
