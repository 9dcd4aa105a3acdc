package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

// turnTimeout includes the consumer's startup in the first turn.
const turnTimeout = time.Minute

// closeTimeout limits the shutdown of a peer.
const closeTimeout = 10 * time.Second

// work is the state of one case in a child process.
type work struct {
	task
	pool  *pgxpool.Pool
	sql   statements
	wire  *wire
	gate  *gate
	meter *meter

	provider provider // for cases with a CallTime

	// These are for cases without a broker.
	queueOpened    chan commandQueue // capacity 1
	commands       commandQueue      // from queueOpened
	handlerStarted chan time.Time    // capacity 1
}

// childMain runs one case for as many turns as the parent asks for; see [process].
func childMain(ctx context.Context) error {
	w, err := newWork(ctx)
	if err != nil {
		return err
	}
	defer w.pool.Close()
	if w.Profiles != "" {
		f, err := os.Create(filepath.Join(w.Profiles, w.Case.Name+".pprof"))
		if err != nil {
			return err
		}
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	if w.Case.Restarts {
		return w.takeTurns(ctx)
	}
	return w.whileConsuming(ctx, w.takeTurns)
}

// whileConsuming starts the consumer, calls f, and waits for the consumer to stop cleanly.
func (w *work) whileConsuming(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		cancel(errors.Join(errors.New("the consumer stopped"), w.consume(ctx)))
	}()
	err := f(ctx)
	cancel(nil)
	<-stopped
	return err
}

func newWork(ctx context.Context) (*work, error) {
	var t task
	if err := json.Unmarshal([]byte(os.Getenv(childVariable)), &t); err != nil {
		return nil, err
	}
	w := &work{task: t, sql: newStatements(t.Schema), wire: &wire{latency: t.Case.RoundTrip}, gate: newGate(), meter: &meter{}}
	w.queueOpened = make(chan commandQueue, 1)
	w.handlerStarted = make(chan time.Time, 1)
	cfg, err := pgxpool.ParseConfig(os.Getenv("DATABASE_URL"))
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = poolSize
	if t.Case.CallTime > 0 {
		cfg.MaxConns = callConnections
	}
	w.instrument(cfg)
	cfg.ConnConfig.OnNotice = inbox.OnNotice
	if t.Case.Tuned || t.Cost { // River costs least with generic plans and its default intervals
		tuneRiverPlans(cfg)
	}
	w.pool, err = pgxpool.NewWithConfig(ctx, cfg)
	return w, err
}

// instrument counts what a pool sends, and lets the parent find its sessions.
func (w *work) instrument(cfg *pgxpool.Config) {
	cfg.ConnConfig.DialFunc = w.wire.wrap(cfg.ConnConfig.DialFunc)
	cfg.ConnConfig.RuntimeParams["application_name"] = w.Schema
	if w.Cost {
		cfg.MaxConnIdleTime = heatTimeout // a case must not pay for new sessions because it has waited for its turn
	}
}

func (w *work) takeTurns(ctx context.Context) error {
	output := json.NewEncoder(os.Stdout)
	input := bufio.NewScanner(os.Stdin)
	var total summary
	for round := 0; input.Scan(); round++ {
		size, traffic := w.Case.Turn, w.Case.Traffic
		if round < turns.WarmUp {
			size, traffic = w.Case.WarmUp, backlog
		}
		before := w.wire.traffic()
		l, err := w.turn(ctx, size, traffic)
		if err != nil {
			return err
		}
		if round >= turns.WarmUp {
			total.Sent = total.Sent.plus(w.wire.traffic().minus(before))
		}
		if err := output.Encode(l.perSecond(w.Middle)); err != nil {
			return err
		}
	}
	if w.Case.DelaySamples > 0 {
		delay, err := w.medianDelay(ctx)
		if err != nil {
			return err
		}
		total.Delay = delay
	}
	if w.Case.CallTime > 0 {
		total.Calls = w.provider.mostCalls()
		total.Memory = peakMemory()
	}
	return output.Encode(total)
}

// turn releases the messages of one turn, and waits until they are settled.
func (w *work) turn(ctx context.Context, size int, traffic arrivals) (lap, error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	if w.Case.Restarts {
		return w.turnAfterStart(ctx, size)
	}
	switch traffic {
	case steady:
		return w.meter.time(ctx, size, w.releaseSteadily)
	case idle:
		return w.meter.time(ctx, size, w.stayIdle)
	}
	return w.meter.time(ctx, size, w.release)
}

// turnAfterStart times a new consumer from its first settled message. Joining the group is no part of a rate.
func (w *work) turnAfterStart(ctx context.Context, size int) (l lap, err error) {
	err = w.whileConsuming(ctx, func(ctx context.Context) (err error) {
		l, err = w.meter.time(ctx, size, w.release)
		return err
	})
	l.start = l.first
	return l, err
}

func (w *work) releaseSteadily(ctx context.Context, messages int) error {
	rate, release := steadyRate, func(ctx context.Context) error { return w.release(ctx, 1) }
	if w.Case.Requests {
		rate, release = orderRate, w.postOrder
	}
	ticker := time.NewTicker(time.Second / time.Duration(rate))
	defer ticker.Stop()
	for range messages {
		<-ticker.C
		if err := release(ctx); err != nil {
			return err
		}
	}
	return nil
}

// stayIdle counts seconds in place of messages.
func (w *work) stayIdle(ctx context.Context, seconds int) error {
	time.Sleep(time.Duration(seconds) * time.Second)
	w.meter.add(seconds)
	return context.Cause(ctx)
}

func (w *work) release(ctx context.Context, messages int) error {
	w.gate.open(messages)
	if !w.Case.writesCommands() {
		return nil
	}
	return w.commitCommands(ctx, messages)
}
