//go:build unix

package soak

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// variable sets the duration of TestSoak's load, such as 10m. The default is a short run.
const variable = "ACKAFTER_SOAK"

// plan lists the load and faults of a soak test. The faults are spread evenly, and the load continues
// until all have been injected.
type plan struct {
	load      time.Duration
	perSecond int // orders, for each broker
	kills     int // of workers, for each broker
	restarts  int // of each server
	cuts      int // of connections
	noInbox   bool
}

// planFor scales a plan to the given duration.
func planFor(load time.Duration) plan {
	return plan{
		load: load, perSecond: 100,
		kills:    int(load / (9 * time.Second)),
		restarts: int(load / (50 * time.Second)),
		cuts:     int(load / (4 * time.Second)),
	}
}

func TestSoak(t *testing.T) {
	t.Parallel()
	kafkatest.Brokers(t) // skips where there is no Kafka at all
	p := testmain.Size(
		plan{load: 6 * time.Second, perSecond: 100, kills: 2, cuts: 4},
		plan{load: 20 * time.Second, perSecond: 100, kills: 3, restarts: 1, cuts: 8})
	dir := t.TempDir()
	if length := os.Getenv(variable); length != "" {
		load, err := time.ParseDuration(length)
		require.NoError(t, err, variable)
		p, dir = planFor(load), "../../soak-report" // which git ignores
	}
	site := sharedCluster
	if p.restarts > 0 {
		site = newCluster
	}
	r := runSoak(t, site(t), p, dir)
	fmt.Fprintln(t.Output(), r)
	require.Empty(t, r.Faults)
	for _, l := range r.Lanes {
		require.Equal(t, p.kills, l.Kills)
		require.Positive(t, l.SetAside, "no order was set aside: no test of that")
	}
	require.Len(t, r.Restarts, 3*p.restarts)
}

// The control: without an inbox, the audit must find defects.
func TestSoakWithoutInbox(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	r := runSoak(t, sharedCluster(t), plan{load: 5 * time.Second, perSecond: 100, kills: 2, noInbox: true}, t.TempDir())
	for _, l := range r.Lanes {
		require.Zero(t, l.Lost, l.Broker)
		require.Positive(t, l.Doubled, l.Broker)
	}
	require.NotEmpty(t, r.Faults)
}

// soak is a running soak test.
type soak struct {
	plan
	cluster
	began     time.Time
	workloads []*workload

	mu        sync.Mutex
	restarted []Restart
}

// runSoak executes the plan and writes the report into dir.
func runSoak(t *testing.T, at cluster, p plan, dir string) *Report {
	t.Helper()
	limit := 2*p.load + 10*time.Minute
	ctx, cancel := context.WithTimeoutCause(t.Context(), limit, fmt.Errorf("the soak is not over after %v", limit))
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &soak{plan: p, cluster: at}
	require.NoError(t, os.MkdirAll(dir, 0o755))
	log, err := os.Create(filepath.Join(dir, "workers.log"))
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	s.open(t, ctx, fail, log)
	s.began = time.Now()
	r, err := s.loadAndAudit(ctx, fail, t.Output())
	require.NoError(t, context.Cause(ctx)) // the root cause
	require.NoError(t, err)
	require.NoError(t, r.write(dir))
	return r
}

// open creates a workload for each broker and starts its workers.
func (s *soak) open(t *testing.T, ctx context.Context, fail func(error), log *os.File) {
	for _, l := range []drill.Config{
		{Broker: "rabbitmq", BrokerURL: s.rabbit.url},
		{Broker: "kafka", BrokerURL: s.kafka.url, BrokerVia: s.kafka.proxy.Addr()},
	} {
		l.DatabaseURL, l.NoInbox, l.Faulty, l.Log = s.postgres.url, s.noInbox, true, log
		// Apps run beside a plain runner, as they do during a rolling deployment.
		protected := !s.noInbox
		l.KeepOrder = protected
		l.Batches = []drill.Batch{{Max: 20}, {Max: 1, App: protected}, {Max: 50, Queued: protected, App: protected}}
		d, err := drill.Open(ctx, l, fail)
		require.NoError(t, err)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			require.NoError(t, d.Close(ctx))
		})
		w := &workload{Drill: d, name: l.Broker}
		if l.Broker == "rabbitmq" && l.KeepOrder {
			w.disconnect = s.rabbit.proxy.Cut
		}
		s.workloads = append(s.workloads, w)
	}
	for _, l := range s.workloads {
		require.NoError(t, l.Workers.Start(workerCount))
	}
	for _, l := range s.workloads {
		require.NoError(t, l.warmUp(ctx))
	}
}

// settleLimit is the timeout for draining after the load, including delayed retries.
const settleLimit = 3 * time.Minute

// loadAndAudit applies the load and then audits the ledgers.
func (s *soak) loadAndAudit(ctx context.Context, fail func(error), out io.Writer) (*Report, error) {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	var watchers sync.WaitGroup
	watchers.Go(func() { s.progress(watching, out) })
	for _, l := range s.workloads {
		watchers.Go(func() { l.watch(watching) })
	}
	s.underLoad(ctx, fail)
	r := &Report{Seconds: time.Since(s.began).Seconds(), Restarts: s.restarted, Cuts: s.cuts}
	for _, l := range s.workloads {
		if err := l.Settle(ctx, settleLimit); err != nil {
			return nil, fmt.Errorf("%s: %w", l.name, err)
		}
	}
	stop()
	watchers.Wait()
	for _, l := range s.workloads {
		result, err := l.result(ctx, s.began, r.Seconds)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", l.name, err)
		}
		r.Lanes = append(r.Lanes, result)
	}
	r.evaluate()
	return r, nil
}

// progress prints a line periodically until ctx is done.
func (s *soak) progress(ctx context.Context, out io.Writer) {
	for drill.Pause(ctx, 10*time.Second) == nil {
		fmt.Fprintf(out, "%4.0f s", time.Since(s.began).Seconds())
		for _, l := range s.workloads {
			c := l.Workers.Counts()
			fmt.Fprintf(out, "  %s: %d orders settled, %d deliveries", l.name, c.Settled, c.Deliveries)
		}
		s.mu.Lock()
		fmt.Fprintf(out, "  servers restarted %d times\n", len(s.restarted))
		s.mu.Unlock()
	}
}

// underLoad produces orders until all faults have been injected and every order is published.
func (s *soak) underLoad(ctx context.Context, fail func(error)) {
	var producers, misfortunes sync.WaitGroup
	run := func(group *sync.WaitGroup, f func() error) {
		group.Go(func() {
			if err := f(); err != nil {
				fail(err)
			}
		})
	}
	stop := make(chan struct{})
	for _, l := range s.workloads {
		run(&producers, func() error { return l.produce(ctx, s.perSecond, stop) })
		run(&misfortunes, func() error { return s.spread(ctx, s.kills, 0.5, func(n int) error { return l.kill(ctx, n) }) })
	}
	for i, server := range []*server{s.postgres, s.rabbit, s.kafka} {
		run(&misfortunes, func() error {
			return s.spread(ctx, s.restarts, 0.2+0.3*float64(i), func(n int) error { return s.restart(ctx, server, n) })
		})
	}
	ways := s.networkFaults()
	run(&misfortunes, func() error {
		return s.spread(ctx, s.cuts, 0.5, func(n int) error { return ways[n%len(ways)](ctx) })
	})
	run(&misfortunes, func() error { return drill.Pause(ctx, s.load) })
	misfortunes.Wait()
	close(stop)
	producers.Wait()
}

// spread divides the load into n intervals and calls do in each, at the fraction place. It leaves at
// least a third of an interval between calls, so that the workers make progress.
func (s *soak) spread(ctx context.Context, n int, place float64, do func(int) error) error {
	share := s.load / time.Duration(max(n, 1))
	ended := s.began
	for i := range n {
		at := s.began.Add(time.Duration((float64(i) + place) * float64(share)))
		if earliest := ended.Add(share / 3); at.Before(earliest) {
			at = earliest
		}
		if err := drill.Pause(ctx, time.Until(at)); err != nil {
			return err
		}
		if err := do(i); err != nil {
			return err
		}
		ended = time.Now()
	}
	return nil
}

func (s *soak) restart(ctx context.Context, server *server, n int) error {
	way := server.restarts[n%len(server.restarts)]
	m := Restart{Server: server.name, How: way.how, From: time.Since(s.began).Seconds()}
	if err := way.do(ctx); err != nil {
		return fmt.Errorf("restart %s (%s): %w", server.name, way.how, err)
	}
	m.To = time.Since(s.began).Seconds()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restarted = append(s.restarted, m)
	return nil
}
