package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/testutil/turns"
)

// turnTimeout includes the consumer's startup in the first turn.
const turnTimeout = 2 * time.Minute

// work is the state of one case in a child process.
type work struct {
	task
	pool  *pgxpool.Pool
	sql   statements
	wire  *wire
	gate  *gate
	meter *meter
	// broken makes the handler fail, and backlogSaved reports that it has done so; see storeBacklog.
	broken       atomic.Bool
	backlogSaved bool
}

// childMain runs one case for as many turns as the parent asks for; see [process].
func childMain(ctx context.Context) error {
	w, err := newWork(ctx)
	if err != nil {
		return err
	}
	defer w.pool.Close()
	b, err := openBroker(w.Case.Broker)
	if err != nil {
		return err
	}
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
	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		cancel(errors.Join(errors.New("the consumer stopped"), w.consume(ctx, b)))
	}()
	err = w.takeTurns(ctx)
	cancel(nil)
	<-stopped
	return err
}

func newWork(ctx context.Context) (*work, error) {
	var t task
	if err := json.Unmarshal([]byte(os.Getenv(childVariable)), &t); err != nil {
		return nil, err
	}
	w := &work{task: t, sql: newStatements(t.Schema), wire: &wire{}, gate: newGate(t.Case.lanes()), meter: &meter{}}
	w.wire.setLatency(t.Case.RoundTrip)
	cfg, err := pgxpool.ParseConfig(os.Getenv("DATABASE_URL"))
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = int32(cmp.Or(t.Case.Connections, t.Case.Workers+2))
	cfg.ConnConfig.DialFunc = w.wire.wrap(cfg.ConnConfig.DialFunc)
	cfg.ConnConfig.OnNotice = inbox.OnNotice
	if t.Case.Kind == kindRiver && t.Case.Tuned {
		tuneRiverPlans(cfg)
	}
	w.pool, err = pgxpool.NewWithConfig(ctx, cfg)
	return w, err
}

func (w *work) takeTurns(ctx context.Context) error {
	output := json.NewEncoder(os.Stdout)
	input := bufio.NewScanner(os.Stdin)
	recorder := &usageRecorder{wire: w.wire}
	for round := 0; input.Scan(); round++ {
		if round == turns.WarmUp {
			recorder.start()
		}
		perSecond, err := w.turn(ctx, recorder)
		if err != nil {
			return err
		}
		if err := output.Encode(perSecond); err != nil {
			return err
		}
	}
	return output.Encode(recorder.usage())
}

// turn releases the messages of one turn, waits until they are settled, and returns their rate.
func (w *work) turn(ctx context.Context, recorder *usageRecorder) (perSecond float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	recorder.endPause()
	release := w.release
	if w.Case.Stored {
		if err := w.storeBacklog(ctx); err != nil {
			return 0, fmt.Errorf("store a backlog: %w", err)
		}
		release = w.retryAll
	}
	before := w.wire.traffic()
	l, err := w.meter.time(ctx, w.Case.Turn, release)
	if err != nil {
		return 0, err
	}
	recorder.addTurn(l, w.wire.traffic().minus(before))
	return l.perSecond(w.Middle), nil
}

func (w *work) release(context.Context) error {
	w.gate.open(w.Case.Turn)
	return nil
}
