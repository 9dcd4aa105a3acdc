package kfake

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
)

func TestMain(m *testing.M) {
	// Of the control functions that sleep when the fake is closed, the first keeps a lock for ever.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/twmb/franz-go/pkg/kfake.(*Cluster).runControl.func1"))
}

// newCluster starts a fake cluster, which ends with the test.
func newCluster(t testing.TB, options ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	// In its default mode, kfake has a data race when consecutive requests of a connection call
	// SleepControl. Responses keep their order in both modes.
	c, err := kfake.NewCluster(append(options, kfake.SleepOutOfOrder())...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// This test is not parallel, because the contract looks for leaked goroutines.
func TestContract(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(3))
	t.Run(string(builtIn), func(t *testing.T) {
		brokertest.Run(t, func(t *testing.T) brokertest.Harness { return kafkatest.Harness(t, c.ListenAddrs(), 3) })
	})
	t.Run(string(franzGo), func(t *testing.T) {
		brokertest.Run(t, func(t *testing.T) brokertest.Harness {
			topic := kafkatest.New(t, c.ListenAddrs(), 3)
			return brokertest.Harness{Source: franzGo.source(t, topic.Config()), Publish: topic.Publish, Disconnect: topic.Evict}
		})
	})
}
