package status

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/heartbeat"
)

// service is a subscriber with real runners and heartbeats, in simulated time. Its handler takes 200 ms.
type service struct {
	*memory.Broker
	t       *testing.T
	cfg     consumer.Config[struct{}]
	fails   func(m *consumer.Message) error
	stop    func()
	crashed *atomic.Bool // of the latest worker

	mu      sync.Mutex
	sent    int
	waiting map[string]int64 // by topic
	workers map[string]Worker
	pauses  []heartbeat.Pause
}

func newService(t *testing.T) *service {
	s := &service{Broker: memory.New(), t: t, waiting: map[string]int64{}, workers: map[string]Worker{}}
	s.fails = func(*consumer.Message) error { return nil }
	s.cfg = consumer.Config[struct{}]{Subscriber: "billing", Source: s, Handler: s, Logger: slog.New(slog.DiscardHandler)}
	return s
}

func (s *service) Handle(_ context.Context, _ struct{}, m *consumer.Message) error {
	time.Sleep(200 * time.Millisecond)
	if err := s.fails(m); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[m.Topic]--
	return nil
}

func (s *service) ReportLag(report func(topic string, partition int, lag int64)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, topic := range []string{"payments", "refunds"} {
		report(topic, 0, s.waiting[topic])
	}
}

// send publishes n messages. A negative age omits their timestamp.
func (s *service) send(topic string, n int, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		s.sent++
		s.waiting[topic]++
		m := &consumer.Message{ID: fmt.Sprint(s.sent), Topic: topic}
		if age >= 0 {
			m.Time = time.Now().Add(-age)
		}
		s.Publish(m)
	}
}

func (s *service) start() {
	s.crashed = new(atomic.Bool)
	s.cfg.Inbox = database{s, s.crashed}
	runner, err := consumer.New(s.cfg)
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = runner.Run(ctx) })
	s.t.Cleanup(running.Wait)
	s.stop = func() {
		cancel()
		running.Wait()
	}
	// Otherwise heartbeats coincide with the test's traffic, and the scheduler decides what they count.
	time.Sleep(10 * time.Millisecond)
}

func (s *service) restart(crash bool) {
	s.crashed.Store(crash)
	s.stop()
	s.start()
}

// database is one worker's inbox and store of heartbeats. It drops the reports of a crashed worker.
type database struct {
	*service
	crashed *atomic.Bool
}

func (d database) Check(ctx context.Context, _ consumer.Plan) error {
	heartbeat.Offer(ctx, d)
	return nil
}

func (database) Process(ctx context.Context, _ string, ms []*consumer.Message, apply func(context.Context, struct{}, []*consumer.Message) error) ([]consumer.Verdict, error) {
	if err := apply(ctx, struct{}{}, ms); err != nil {
		return nil, err
	}
	return []consumer.Verdict{consumer.Processed}, nil
}

func (d database) Exchange(_ context.Context, b heartbeat.Beat) (heartbeat.Reply, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	reply := heartbeat.Reply{Pauses: d.pauses, PausesRead: true}
	if b.SkipReport || d.crashed.Load() {
		return reply, nil
	}
	w := Worker{Identity: b.Identity, StartedAt: earliest(d.workers[b.Identity.ID].StartedAt, time.Now()), SeenAt: time.Now()}
	stored, err := json.Marshal(b.Report)
	err = errors.Join(err, json.Unmarshal(stored, &w.Report))
	d.workers[w.ID] = w
	return reply, err
}

func (s *service) status() *Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub := &Subscriber{Name: "billing", Pauses: s.pauses}
	for _, w := range s.workers {
		w.Presence = presenceOf(w, time.Now())
		sub.Workers = append(sub.Workers, w)
	}
	sub.sortWorkers()
	status := &Status{At: time.Now(), Subscribers: []*Subscriber{sub}}
	status.judge()
	return status
}

// timeline is twenty minutes of a service.
type timeline struct {
	before func(s *service)
	every  func(s *service, second int)
	// states lists the most serious finding whenever it changes, after the first "ok".
	states []string
	// text is part of the first finding.
	text string
}

func (c timeline) run(t *testing.T) {
	s := newService(t)
	if c.before != nil {
		c.before(s)
	}
	s.start()
	states := []string{"ok"}
	for second := range 20 * 60 {
		if c.every != nil {
			c.every(s, second)
		}
		time.Sleep(time.Second)
		state := "ok"
		if status := s.status(); !status.OK {
			f := status.Findings[0]
			state = fmt.Sprint(f.Level, " ", f.Code)
			if len(states) == 1 {
				require.Less(t, second, 60, f.Text)
				require.Contains(t, f.Text, c.text)
			}
		}
		if state != states[len(states)-1] {
			t.Logf("%d s: %s", second, state)
			states = append(states, state)
		}
	}
	require.Equal(t, append([]string{"ok"}, c.states...), states)
}

func runTimelines(t *testing.T, all map[string]timeline) {
	t.Parallel()
	for name, c := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, c.run)
		})
	}
}

func flow(perSecond int, age time.Duration) func(*service, int) {
	return func(s *service, _ int) { s.send("payments", perSecond, age) }
}

func backlog(n int, age time.Duration) func(*service) {
	return func(s *service) { s.send("payments", n, age) }
}

func TestIncidentsAreNamedWithinAMinuteAndDoNotFlap(t *testing.T) {
	const behind, farBehind = "warning backlog_growing", "critical backlog_growing"
	random := rand.New(rand.NewPCG(1, 2))
	runTimelines(t, map[string]timeline{
		"overload":                    {every: flow(20, 0), states: []string{behind, farBehind}, text: "the backlog is growing"},
		"overload without timestamps": {every: flow(50, -1), states: []string{behind, farBehind}},
		"overload that ends": {every: func(s *service, second int) {
			if second < 100 {
				s.send("payments", 30, 0)
			}
		}, states: []string{behind, "ok"}},
		"an old backlog with random arrivals": {
			before: backlog(10_000, 3*time.Hour), every: func(s *service, _ int) { s.send("payments", 3+random.IntN(5), 0) },
			states: []string{farBehind}, text: "has waited 3h",
		},
		"an old backlog across deployments": {before: backlog(10_000, 3*time.Hour), every: func(s *service, second int) {
			s.send("payments", 5, 0)
			if second%200 == 199 {
				s.restart(false)
			}
		}, states: []string{farBehind}},
		"an old backlog that the source does not count": {before: func(s *service) {
			s.cfg.Source = s.Broker
			s.send("payments", 10_000, 3*time.Hour)
		}, states: []string{behind}},
		"overload beside a paused topic": {
			before: func(s *service) { s.pauses = []heartbeat.Pause{{Topic: "refunds", Since: time.Now()}} },
			every:  flow(20, 0), states: []string{behind, farBehind},
		},
		"every first attempt fails": {before: func(s *service) {
			s.fails = func(*consumer.Message) error { return errors.New("status 500") }
			s.send("payments", 1000, 0)
		}, states: []string{"critical failure_ratio", "critical worker_blocked"}, // this inbox cannot set messages aside
			text: "(100%); the latest error: status 500"},
		"one message waits while others succeed": {before: func(s *service) {
			s.fails = func(m *consumer.Message) error {
				return map[string]error{"1": errors.New("the account is locked")}[m.ID]
			}
		}, every: flow(2, 0), states: []string{"warning message_stuck"}, text: "the account is locked"},
		"the handler reports an outage for one message": {before: func(s *service) {
			s.fails = func(m *consumer.Message) error { return map[string]error{"5": consumer.ErrOutage}[m.ID] }
		}, every: flow(2, 0), states: []string{"warning message_stuck"}, text: `message "5" has held up`},
		"the only message keeps failing": {before: func(s *service) {
			s.fails = func(*consumer.Message) error { return errors.New("status 500") }
			s.send("payments", 1, 0)
		}, states: []string{"critical message_stuck"}, text: "no other has succeeded; the latest error: status 500"},
		"a crash every 20 s": {every: func(s *service, second int) {
			if second%20 == 19 {
				s.restart(true)
			}
		}, states: []string{"critical worker_lost"}, text: "2 workers have crashed"},
	})
}

func TestHealthyServicesNeedNoAttention(t *testing.T) {
	runTimelines(t, map[string]timeline{
		"idle":                      {},
		"slow heartbeats":           {before: func(s *service) { s.cfg.HeartbeatInterval = time.Minute }},
		"a producer's clock is off": {every: flow(4, time.Hour)},
		"a nightly batch":           {before: backlog(20_000, 0), every: flow(1, 0)},
		"a burst every five minutes": {every: func(s *service, second int) {
			if second%300 < 8 {
				s.send("payments", 100, 0)
			}
		}},
		"a new subscriber reads an old topic": {before: backlog(20_000, 72*time.Hour)},
		"a paused topic fills up": {
			before: func(s *service) { s.pauses = []heartbeat.Pause{{Topic: "refunds", Since: time.Now()}} },
			every:  func(s *service, _ int) { s.send("refunds", 5, 0) },
		},
		"first attempts fail for a moment": {before: func(s *service) {
			s.cfg.Workers = 20
			s.fails = func(m *consumer.Message) error { return map[int]error{1: errors.New("reset")}[m.Attempt] }
			s.send("payments", 15, 0)
		}},
		"deployments and one crash": {every: func(s *service, second int) {
			s.send("payments", 3, 0)
			if second%100 == 99 {
				s.restart(second == 99)
			}
		}},
		"a service that may be idle stops": {before: func(s *service) { s.cfg.MayBeIdle = true }, every: func(s *service, second int) {
			if second == 10 {
				s.stop()
			}
		}},
	})
}

// The lives are odd numbers of seconds, so that no start coincides with a heartbeat.
func TestCrashLoopEndsWhenAWorkerOutlivesIt(t *testing.T) {
	t.Parallel()
	for life, recovery := range map[time.Duration]time.Duration{21 * time.Second: 2 * time.Minute, 241 * time.Second: 8 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := newService(t)
			s.start()
			for range 3 {
				time.Sleep(life)
				s.restart(true)
			}
			time.Sleep(life)
			require.False(t, s.status().OK, "the next crash is only just due")
			time.Sleep(recovery - life + 10*time.Second)
			require.True(t, s.status().OK, s.status().Findings)
		})
	}
}

func TestOnlyDelayedPartitionIsNamed(t *testing.T) {
	t.Parallel()
	sub := subscriberWith(heartbeat.Sample{StreamCount: 2}, heartbeat.Sample{StreamCount: 2, Lag: &heartbeat.Lag{Messages: 900}})
	w := &sub.Workers[1]
	w.Backlog = &heartbeat.Backlog{Seconds: 60, Trend: heartbeat.Steady}
	w.DelaySeconds = 600
	w.Delayed = []string{"payments/3"}
	s := Status{Subscribers: []*Subscriber{sub}}
	s.judge()
	require.Contains(t, s.Findings[0].Text, "has waited 10m in payments/3")
}
