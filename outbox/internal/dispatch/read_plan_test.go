package dispatch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
)

// Events behind a failed one move to failed_messages without a call. If each such scan were followed
// by a delay, a long blocked key would hold up the other keys of its topic.
func TestSkippedTopicIsScannedWithoutDelayWhileEventsLeaveIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		event   entry
		delayed bool
	}{
		"published":           {event: entry{state: confirmed, called: true}},
		"behind a failure":    {event: entry{state: failed, blocked: true}},
		"held without a call": {event: entry{state: deferred}, delayed: true},
	} {
		var r shardReader
		r.skip("orders", "orders")
		c.event.target = brokers.Target{Name: "orders"}
		r.finishTopic(&scan{kind: oneTopic, topics: []string{"orders"}, entries: []*entry{&c.event}}, cursor{})
		require.Equal(t, c.delayed, r.skipped["orders"].delay > 0, name)
	}
}
