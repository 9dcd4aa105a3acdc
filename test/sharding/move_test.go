package sharding

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/servicetest"
)

// copyShard runs the page's commands.
func copyShard(t *testing.T, from, to *servicetest.Service) {
	t.Helper()
	page, err := os.ReadFile("../../docs/sharding.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)### Moving a shard.*?```sh\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block)
	cmd := from.Shell(string(block[1]))
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Env, "OLD_URL="+from.URL, "NEW_URL="+to.URL)
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
}

// The shard has the unfinished work of servicetest, and is stopped in the middle of a backlog. Its producer keeps
// publishing while it is copied, and then resends everything.
func TestMovingAShardUnderLoad(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "pg_dump")
	for name, open := range map[string]broker{"kafka": onKafka, "rabbitmq": onRabbitMQ} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, publish := open(t)
			old := newShard(t, servicetest.New(t))
			other := newShard(t, servicetest.NewShard(t))
			moved := newShard(t, servicetest.NewEmpty(t))
			shardOf := map[string]string{servicetest.Acme: "0", servicetest.AcmeEU: "0", "b": "1"}
			tenants := []string{servicetest.Acme, servicetest.AcmeEU, "b"}

			publish(orders(0, 100, tenants...))
			stop := start(t, source, shardOf, old, other)
			poll.Until(t, "the shard is at work", func() bool { return len(old.Strings(`select name from effects where name = 'order 5'`)) > 0 })
			stop()
			publish(orders(100, 110, tenants...))
			copyShard(t, old.Service, moved.Service)
			publish(orders(0, 120, tenants...))

			stop = start(t, source, shardOf, moved, other)
			other.await(t, orders(0, 120, "b"))
			for _, tenant := range servicetest.Tenants() {
				moved.awaitTenant(t, tenant, orders(0, 120, tenant))
			}
			stop()
			moved.RequireIntact(servicetest.Tenants()...)
		})
	}
}

// awaitTenant waits for the effect of the last of ms, and requires that the tenant's orders are exactly those, in order.
func (s *shard) awaitTenant(t *testing.T, tenant string, ms []*consumer.Message) {
	t.Helper()
	var want []string
	for _, m := range ms {
		want = append(want, string(m.Body))
	}
	poll.Until(t, "the last order of "+tenant, func() bool {
		return len(s.Strings(`select name from effects where tenant = $1 and name = $2`, tenant, want[len(want)-1])) > 0
	})
	require.Equal(t, want, s.Strings(`select name from effects where tenant = $1 and name like 'order %' order by sequence`, tenant))
}
