package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// timeline is twenty minutes of a service.
type timeline struct {
	// sources are those for which it is run. Nil means all.
	sources []sourceKind
	before  func(s *service)
	every   func(s *service, second int)
	// states lists the findings that need attention whenever they change, after the first "ok". The word
	// "backlog" stands for the source's code.
	states []string
	// text and advice are parts of the first finding.
	text, advice string
	// within is when the first finding is due at the latest. Zero means a minute, or 70 s for a table.
	within time.Duration
	// lookEvery is the number of seconds between readings of the status, if that is not 2.
	lookEvery int
}

var onlyBroker = []sourceKind{atBroker}

func (c timeline) run(t *testing.T, kind sourceKind) {
	within := cmp.Or(c.within, time.Minute)
	if c.within == 0 && kind != atBroker {
		within += 10 * time.Second
	}
	s := newService(t, kind)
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
		if (second+1)%cmp.Or(c.lookEvery, 2) != 0 {
			continue
		}
		status := s.status()
		state := strings.ReplaceAll(problems(status), string(kind.backlogCode()), "backlog")
		if state == states[len(states)-1] {
			continue
		}
		t.Logf("%d s: %s: %v", second, state, status.Findings)
		if len(states) == 1 && len(c.states) > 0 {
			require.Less(t, time.Duration(second)*time.Second, within)
			require.Contains(t, status.Findings[0].Text, c.text)
			require.Contains(t, status.Findings[0].Advice, c.advice)
		}
		states = append(states, state)
	}
	require.Equal(t, append([]string{"ok"}, c.states...), states)
}

// problems lists the levels and codes of the findings that need attention.
func problems(s *Status) string {
	var all []string
	for _, f := range s.Findings {
		if f.NeedsAttention() {
			all = append(all, fmt.Sprint(f.Level, " ", f.Code))
		}
	}
	if len(all) == 0 {
		return "ok"
	}
	return strings.Join(all, ", ")
}

func runTimelines(t *testing.T, all map[string]timeline) {
	t.Parallel()
	for i, name := range slices.Sorted(maps.Keys(all)) {
		c := all[name]
		tables := testmain.Variants(i, []sourceKind{inOutbox, inWebhooks}) // the same rules judge both backlogs
		for _, kind := range append([]sourceKind{atBroker}, tables...) {
			if c.sources != nil && !slices.Contains(c.sources, kind) {
				continue
			}
			t.Run(name+"/"+string(kind), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { c.run(t, kind) })
			})
		}
	}
}

func flow(perSecond int, age time.Duration) func(*service, int) {
	return func(s *service, _ int) { s.send("payments", perSecond, age) }
}

// quiet sends a message every three minutes.
func quiet(s *service, second int) {
	if second%180 == 0 {
		s.send("payments", 1, 0)
	}
}

func batch(n int, age time.Duration) func(*service) {
	return func(s *service) { s.sendEarlier(n, age) }
}

var errHandler = errors.New("status 500")

// failing sets messages aside. Those with the given IDs fail, or all if there are none.
func failing(ids ...string) func(*service) {
	return func(s *service) {
		s.setsAside = true
		s.fails = func(m *consumer.Message) error {
			if len(ids) == 0 || slices.Contains(ids, m.ID) {
				return errHandler
			}
			return nil
		}
	}
}

// failingBatch sends messages that all fail, and that stay in memory.
func failingBatch(s *service) {
	s.fails = func(*consumer.Message) error { return errHandler }
	s.send("payments", 1000, 0)
}

const behind, farBehind = "warning backlog", "critical backlog"

func TestIncidentsAreNamedOnceAndDoNotFlap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	runTimelines(t, map[string]timeline{
		"overload":                    {every: flow(10, 0), states: []string{behind, farBehind}, text: "the backlog is growing", within: 130 * time.Second},
		"heavy overload":              {sources: onlyBroker, every: flow(20, 0), states: []string{behind, farBehind}},
		"overload without timestamps": {sources: onlyBroker, every: flow(50, -1), states: []string{behind, farBehind}},
		"overload that ends": {every: func(s *service, second int) {
			if second < 100 {
				s.send("payments", 30, 0)
			}
		}, states: []string{behind, "ok"}, within: 80 * time.Second},
		"a short overload with old timestamps": {every: func(s *service, second int) {
			if second < 100 {
				s.send("payments", 30, 72*time.Hour)
			}
		}, states: []string{behind, "ok"}, within: 80 * time.Second},
		"overload of a slow handler": {before: func(s *service) { s.takes = 12 * time.Second }, every: func(s *service, second int) {
			if second%6 == 0 {
				s.send("payments", 1, 0)
			}
		}, states: []string{behind, farBehind}, within: 3 * time.Minute, lookEvery: 12},
		"an old backlog that needs three more hours": {before: func(s *service) {
			s.takes = 2 * time.Second
			s.sendEarlier(5500, 3*time.Hour)
		}, states: []string{behind}, text: "will last another"},
		"an old backlog with random arrivals": {
			sources: onlyBroker, before: batch(10_000, 3*time.Hour), every: func(s *service, _ int) { s.send("payments", 3+random.IntN(5), 0) },
			states: []string{behind, farBehind}, text: "has waited 3h", // the first seconds look like a slow decline
		},
		"an old backlog across deployments": {sources: onlyBroker, before: batch(10_000, 3*time.Hour), every: func(s *service, second int) {
			s.send("payments", 5, 0)
			if second%200 == 199 {
				s.restart(false)
			}
		}, states: []string{farBehind}},
		"overload across deployments": {sources: []sourceKind{inOutbox, inWebhooks}, every: func(s *service, second int) {
			s.send("payments", 10, 0)
			if second%200 == 199 {
				s.restart(false)
			}
		}, states: []string{behind, farBehind}, within: 130 * time.Second},
		"an old backlog that the source does not count": {sources: onlyBroker, before: func(s *service) {
			s.cfg.Source = s.Broker
			s.send("payments", 10_000, 3*time.Hour)
		}, states: []string{behind}},
		"overload beside a paused topic": {
			sources: onlyBroker,
			before:  func(s *service) { s.setPauses(heartbeat.Pause{Topic: "refunds", Since: time.Now()}) },
			every:   flow(20, 0), states: []string{behind, farBehind},
		},
		"every first attempt fails": {before: failingBatch,
			states: []string{"critical failure_ratio", "critical worker_blocked"}, text: "(100%); the latest error: status 500"},
		"every message fails": {before: failing(), every: func(s *service, second int) {
			if second%5 == 0 {
				s.send("payments", 1, 0)
			}
		}, states: []string{"warning retrying", "critical failure_ratio"}},
		"every first attempt fails, and the operator pauses": {before: failingBatch, every: func(s *service, second int) {
			switch second {
			case 20:
				s.setPauses(heartbeat.Pause{Since: time.Now()})
			case 40:
				require.Equal(s.t, "ok", problems(s.status()))
			}
		}, states: []string{"critical failure_ratio", "ok"}},
		"a slow handler succeeds": {sources: onlyBroker, before: func(s *service) {
			s.takes = 25 * time.Second
			s.send("payments", 1, 0)
		}, states: []string{"critical handler_hung", "ok"}, advice: "Check what it calls. If it outlasts its timeout of 30s, see"},
		"no message has an ID": {sources: onlyBroker, before: withoutIDs(12),
			states: []string{"critical failure_ratio"}, text: "x-the-last-header"},
		"no message has an ID, and the worker stops at its limit": {sources: onlyBroker, before: func(s *service) {
			withoutIDs(30)(s)
			s.cfg.UnidentifiedLimit = 0
		}, states: []string{"critical worker_blocked"}, text: "x-the-last-header", advice: "UnidentifiedLimit set to -1"},
		"a dependency is down across deployments": {before: func(s *service) {
			s.fails = func(*consumer.Message) error { return consumer.ErrOutage }
			s.send("payments", 5, 0)
		}, sources: []sourceKind{inOutbox, inWebhooks}, every: func(s *service, second int) {
			if second%100 == 60 {
				s.stop()
				time.Sleep(10 * time.Second)
				require.False(s.t, s.status().OK, "between the workers")
				s.start()
			}
		}, states: []string{"critical worker_blocked"}},
		"one message has no ID": {sources: onlyBroker, before: withoutIDs(1),
			states: []string{"warning requires_action"}, text: "x-the-last-header"},
		"a burst fails, and no other message follows": {before: func(s *service) {
			failing()(s)
			s.send("payments", 12, 0)
		}, states: []string{"critical failure_ratio"}},
		"three messages fail, and no other follows": {before: func(s *service) {
			failing()(s)
			s.send("payments", 3, 0)
		}, states: []string{"warning retrying"}, text: "none has succeeded since"},
		"every message of a quiet service fails": {
			before: failing(), every: quiet,
			states: []string{"warning retrying", "critical failure_ratio"}, within: 190 * time.Second,
		},
		"one message of a quiet service keeps failing": {
			before: failing("2"), every: quiet,
			states: []string{"warning retrying"}, text: "has been failing for 15m", within: 19 * time.Minute,
		},
		"four of 200 messages keep failing": {before: func(s *service) {
			failing("50", "100", "199", "200")(s)
			s.takes = 20 * time.Millisecond
			s.cfg.RetryLater = slices.Repeat([]time.Duration{time.Minute}, 30)
			s.send("payments", 200, 0)
		}, states: []string{"warning retrying"}, text: "has been failing for 15m", within: 16 * time.Minute},
		"one message waits while others succeed": {before: func(s *service) {
			s.fails = func(m *consumer.Message) error {
				return map[string]error{"1": errors.New("the account is locked")}[m.ID]
			}
		}, every: flow(2, 0), states: []string{"warning message_stuck"}, text: "the account is locked"},
		"the only message keeps failing": {before: func(s *service) {
			s.fails = func(*consumer.Message) error { return errHandler }
			s.send("payments", 1, 0)
		}, states: []string{"critical message_stuck"}, text: "no other has succeeded; the latest error: status 500"},
		"the last worker of a quiet service stops": {every: func(s *service, second int) {
			quiet(s, second)
			if second == 10 {
				s.stop()
			}
		}, states: []string{"critical no_workers"}},
		"messages wait for a service that may be idle": {sources: []sourceKind{inOutbox, inWebhooks},
			before: func(s *service) { s.cfg.MayBeIdle = true }, every: func(s *service, second int) {
				quiet(s, second)
				if second == 10 {
					s.stop()
				}
			}, states: []string{behind}, within: 19 * time.Minute},
		"a crash every 20 s": {lookEvery: 10, every: func(s *service, second int) {
			if second%20 == 19 {
				s.restart(true)
			}
		}, states: []string{"critical worker_lost"}, text: "2 workers have crashed"},
	})
}

// partitions is a source with a stream for each of its brokers.
type partitions []*memory.Broker

type namedStream struct {
	consumer.Stream
	name string
}

func (s namedStream) Name() string { return s.name }

func (p partitions) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	var running sync.WaitGroup
	for i, broker := range p {
		running.Go(func() {
			_ = broker.Run(ctx, func(ctx context.Context, s consumer.Stream) error {
				return serve(ctx, namedStream{s, fmt.Sprint("payments/", i)})
			})
		})
	}
	running.Wait()
	return nil
}

// partitionedSource reports the lag of a service for all of its partitions.
type partitionedSource struct {
	partitions
	lag func(report func(string, int, int64))
}

func (s partitionedSource) ReportLag(report func(string, int, int64)) { s.lag(report) }

// withoutIDs sends n messages whose error for the missing ID is longer than other errors may be.
func withoutIDs(n int) func(*service) {
	return func(s *service) {
		failing()(s)
		s.cfg.UnidentifiedLimit = -1
		s.cfg.MessageID = consumer.HeaderID("message-id")
		var headers consumer.Headers
		for _, name := range []string{"a", "b", "c", "d"} {
			headers = append(headers, consumer.Header{Key: strings.Repeat(name, 50)})
		}
		headers = append(headers, consumer.Header{Key: "x-the-last-header"})
		for range n {
			s.Publish(&consumer.Message{Topic: "payments", Headers: headers})
		}
	}
}

func TestHealthyServicesNeedNoAttention(t *testing.T) {
	runTimelines(t, map[string]timeline{
		"idle":                      {},
		"quiet":                     {every: quiet},
		"slow heartbeats":           {before: func(s *service) { s.cfg.HeartbeatInterval = time.Minute }, every: quiet},
		"a producer's clock is off": {every: flow(4, time.Hour)},
		"a nightly batch":           {before: batch(4000, 0), every: flow(1, 0)},
		"a nightly batch across deployments": {before: batch(5000, 0), every: func(s *service, second int) {
			if second%200 == 199 {
				s.restart(false)
			}
		}},
		"a batch for a slow handler": {before: func(s *service) {
			s.takes = 12 * time.Second
			s.sendEarlier(90, 0)
		}},
		"24 partitions take turns at a slow handler": {sources: onlyBroker, before: func(s *service) {
			s.takes = 12 * time.Second
			s.cfg.MaxTransactions = 4
			source := partitionedSource{lag: s.ReportLag}
			for range 24 {
				s.Broker = memory.New()
				s.send("payments", 12, 0)
				source.partitions = append(source.partitions, s.Broker)
			}
			s.cfg.Source = source
		}},
		"a job runs for six minutes": {before: func(s *service) {
			s.cfg.Workers = 8
			s.cfg.HandlerTimeout = 15 * time.Minute
			s.fails = func(m *consumer.Message) error {
				time.Sleep(map[string]time.Duration{"1": 6 * time.Minute}[m.ID])
				return nil
			}
		}, every: flow(1, 0)},
		"three such jobs follow each other": {sources: []sourceKind{inOutbox, inWebhooks}, before: func(s *service) {
			s.takes = 6 * time.Minute
			s.cfg.HandlerTimeout = 15 * time.Minute
			s.send("payments", 3, 0)
		}},
		"a burst every five minutes": {every: func(s *service, second int) {
			if second%300 < 8 {
				s.send("payments", 100, 0)
			}
		}},
		"a new subscriber reads an old topic": {before: batch(10_000, 72*time.Hour)},
		"a paused topic fills up": {
			before: func(s *service) { s.setPauses(heartbeat.Pause{Topic: "refunds", Since: time.Now()}) },
			every:  func(s *service, _ int) { s.send("refunds", 5, 0) },
		},
		"a pause of ten minutes ends": {before: func(s *service) { s.setPauses(heartbeat.Pause{Since: time.Now()}) }, every: func(s *service, second int) {
			s.send("payments", 2, 0)
			if second == 600 {
				s.setPauses()
			}
		}},
		"first attempts fail for a moment": {before: func(s *service) {
			s.cfg.Workers = 20
			s.fails = func(m *consumer.Message) error { return map[int]error{1: errors.New("reset")}[m.Attempt] }
			s.send("payments", 15, 0)
		}},
		"each message of a quiet service needs a delayed retry": {before: func(s *service) {
			s.setsAside = true
			s.fails = func(m *consumer.Message) error {
				return map[bool]error{true: errHandler}[m.Attempt <= 3]
			}
		}, every: quiet},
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
			s := newService(t, atBroker)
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

func TestReplacedWorkerDoesNotExplainABacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, atBroker)
		s.start()
		time.Sleep(11 * time.Second)
		s.restart(true)
		for range 120 {
			s.send("payments", 20, 0)
			time.Sleep(time.Second)
		}
		status := s.status()
		require.Equal(t, "warning backlog_growing", problems(status))
		require.True(t, status.has(status.Subscribers[0], WorkerLost), "the crash is still a note")
		require.Contains(t, status.Findings[0].Advice, "Add workers")
	})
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
