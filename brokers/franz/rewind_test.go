package franz_test

import (
	"testing"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/rewindtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func committingEvery(interval time.Duration) rewindtest.NewSource {
	return func(t *testing.T, topic *kafkatest.Topic) consumer.Source {
		c := config(topic)
		c.CommitInterval = interval
		return newSource(t, c)
	}
}

// Guarantee: C11.
func TestRewind(t *testing.T) {
	t.Parallel()
	rewindtest.Run(t, committingEvery(50*time.Millisecond))
}

func TestRewindAfterHiddenFailover(t *testing.T) {
	t.Parallel()
	rewindtest.HiddenFailover(t, committingEvery(time.Hour))
}

// Guarantee: C11.
func TestRewindAfterFailoverUnderLoad(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	rewindtest.FailoverUnderLoad(t, committingEvery(50*time.Millisecond))
}

// Guarantee: C13.
func TestRewindOfAnAppIsSafeOutsideTheDatabase(t *testing.T) {
	testmain.SkipUnlessFull(t) // test/interop/switchover has a shorter failover
	t.Parallel()
	rewindtest.AppFailover(t, committingEvery(50*time.Millisecond))
}
