package app

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestSlowCommandsShareStatementsAndKeepWorkersBusy(t *testing.T) {
	for name, test := range map[string]struct {
		workers, keys int
		statements    float64 // for each command
	}{
		"ten workers": {workers: 10, keys: 200, statements: 16},
		"two workers": {workers: 2, keys: 200, statements: 27},
		"busy keys":   {workers: 10, keys: 10, statements: 15},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				const backlog, mean = 200, 30 * time.Millisecond
				var sent pgtest.Traffic
				s.cfg.ConfigurePool = sent.Watch
				var started, handled atomic.Int64
				app := s.replica(test.workers, func(*consumer.Message) error {
					spread := time.Duration(started.Add(1)*37%201-100) * mean / 200 // handlers that end together would share a batch anyway
					time.Sleep(mean + spread)
					handled.Add(1)
					return nil
				})
				s.run(app)
				time.Sleep(time.Second)
				sent.Reset()
				s.write(app, commands(backlog, test.keys, 1)...)
				s.within(time.Duration(backlog/test.workers)*mean*5/4, &handled, backlog)
				each := float64(sent.Statements.Load()) / backlog
				s.t.Logf("%.1f statements for each command", each)
				require.LessOrEqual(s.t, each, test.statements)
			})
		})
	}
}
