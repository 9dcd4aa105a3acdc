package txguard

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// A replay forms other batches. Different events would then share an ID, and receivers would drop one of them.
func TestEventOfABatchHandlerDerivesNoID(t *testing.T) {
	t.Parallel()
	first := eventBuffer{messages: []*consumer.Message{{ID: "a"}, {ID: "b"}}}
	replay := eventBuffer{messages: []*consumer.Message{{ID: "a"}, {ID: "c"}}}
	require.NotEqual(t, first.nextID(nil), replay.nextID(nil))
}
