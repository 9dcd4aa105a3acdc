//go:build unix

package runbook

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// A broker that begins to report topic IDs makes a consumer wait, although nothing is lost. The page's
// decision lets it continue with the backlog.
func TestSkipAfterTheBrokerGainsTopicIDs(t *testing.T) {
	t.Parallel()
	s := newShop(t, pgtest.URL(t))
	s.topic = kafkatest.New(t, kafkatest.Brokers(t), 1)
	o := &operator{shop: s, cli: subprocess.Build(t, "../..", "./cmd/ackafter"), directory: t.TempDir()}
	s.start(s.consumeForBilling)
	s.exec(tables)
	s.produce("place before")
	s.await(1, "ackafter.checkpoints where next_offset = 1")
	s.stop()

	s.start()
	s.exec(`update ackafter.checkpoints set topic_id = ''`) // as written for a broker without topic IDs
	s.stop()
	s.produce("place after")
	s.start(s.consumeForBilling)
	s.await(1, "ackafter.checkpoints where rewind_state = 'waiting'")
	require.Regexp(t, `billing .* waiting +the database has no checkpoint`, o.run("ackafter rewinds list"))
	require.Equal(t, 1, s.count("invoices"))

	decisions := section(t, "Deciding about a rewind")
	require.Regexp(t, `was not restored[^|]*topic IDs[^|]*\| Skip`, decisions)
	o.run(strings.Replace(shellBlocks(decisions)[0], "confirm", "skip", 1))
	s.await(1, "invoices where id = 'place after'")
	require.Equal(t, 2, s.count("invoices"))
	require.Contains(t, o.run("ackafter rewinds list"), "No rewind is pending")
}
