//go:build unix

package recovery

import (
	"context"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/workers"
)

// fault disturbs a service for as long as traffic runs, and returns when its cause is gone.
type fault struct {
	name   string
	inject func(s *service, traffic func())
}

var faults = []fault{
	{"failing handler", failHandler},
	{"poison message", sendPoison},
	{"database outage", cutDatabase},
	{"pause", pause},
	{"rebalance", redeploy},
	{"killed worker", killWorker},
}

func failHandler(s *service, traffic func()) {
	s.worker.Send("fail")
	traffic()
	s.worker.Send("heal")
}

// sendPoison lasts until an operator discards the message. With KeepOrder it blocks its key until then.
func sendPoison(s *service, traffic func()) {
	s.publish(s.message("poison", payment{Account: "0", Poison: true}))
	traffic()
	require.True(s.t, poll.Within(waitLimit, func() bool {
		return s.db.Int(s.t, `select count(*) from %s.failed_messages where message_id = 'poison' and reason <> $1`, string(consumer.ReasonBehind)) > 0
	}))
	require.NoError(s.t, s.operator().Discard(s.t.Context(), subscriber, "poison", "a test"))
}

func (s *service) operator() *failures.Store {
	store, err := failures.New(s.db.Pool, failures.Config{Schema: s.db.Schema})
	require.NoError(s.t, err)
	return store
}

func cutDatabase(s *service, traffic func()) {
	s.link.setDown(true)
	traffic()
	s.link.setDown(false)
}

func pause(s *service, traffic func()) {
	if s.cfg.App {
		pauseFromOutside(s, traffic)
		return
	}
	s.worker.Send("pause")
	traffic()
	s.worker.Send("resume")
}

// pauseFromOutside is an operator's pause, since an app does not expose its runners.
func pauseFromOutside(s *service, traffic func()) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitLimit)
	defer cancel()
	control, err := workers.New(s.db.Pool, workers.Config{Schema: s.db.Schema})
	require.NoError(s.t, err)
	target := workers.Target{Subscriber: subscriber}
	require.NoError(s.t, control.Pause(ctx, target, "a test"))
	_, err = control.Wait(ctx, target)
	require.NoError(s.t, err)
	traffic()
	require.NoError(s.t, control.Resume(ctx, target, "a test"))
}

// redeploy runs a second worker beside the first, and then stops the first.
func redeploy(s *service, traffic func()) {
	old := s.worker
	s.startWorker()
	traffic()
	old.Stop()
}

func killWorker(s *service, traffic func()) {
	s.worker.Kill()
	traffic()
	s.startWorker()
}
