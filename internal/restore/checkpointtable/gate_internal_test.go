package checkpointtable

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/restore/checkpoint"
)

func TestWaitBeginsWhenTheServerIsFirstMet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const uptime = time.Hour
		old := NewGate("ackafter")
		time.Sleep(24 * time.Hour)
		metAt := time.Now()
		compared := []checkpoint.Row{{ComparedFor: time.Minute}}
		require.Zero(t, old.waited(metAt, nil, uptime))
		require.Equal(t, time.Minute, old.waited(metAt, compared, uptime), "a worker has met it earlier")
		require.Zero(t, NewGate("ackafter").waited(metAt, compared, uptime), "the workers of a new process have not")
	})
}
