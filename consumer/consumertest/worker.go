package consumertest

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/postgres/sandbox"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// workerOptions adapts the worker of a Case to one fault.
type workerOptions struct {
	source          *source // nil delivers Case.Messages
	hooks           hooks
	delayGoroutines bool // see tracer
	single          bool // no concurrency and no batches
	loseResponses   bool // see sandbox.Provider
	proxy           *faultproxy.Proxy
	config          func(*consumer.Config[pgx.Tx])
	inbox           func(*inbox.Config)
}

// worker is a running consumer.Runner with a test source.
type worker struct {
	t        *testing.T
	ctx      context.Context // expires after timeout
	timeout  time.Duration
	source   *source
	tracer   *tracer
	provider *sandbox.Provider
	log      *logBuffer
	pool     *pgxpool.Pool
	cancel   context.CancelFunc
	done     chan struct{}
	err      error // valid once done is closed

	batches bool // Case.Worker enables batches
}

// process runs a worker until all messages are acknowledged.
func (r *run) process(s workerOptions) *worker {
	r.t.Helper()
	w := r.start(s)
	w.finish()
	return w
}

// start starts a worker. It is stopped at the end of the test, at the latest.
func (r *run) start(s workerOptions) *worker {
	r.t.Helper()
	if s.source == nil {
		s.source = newSource(r.fixture.Messages...)
	}
	w := &worker{t: r.t, ctx: r.ctx, timeout: r.fixture.Timeout, source: s.source,
		tracer: newTracer(r.db, s.source, s.hooks), log: &logBuffer{}, done: make(chan struct{})}
	w.tracer.delayGoroutines = s.delayGoroutines
	w.provider = &sandbox.Provider{Service: r.fixture.HTTP, LoseResponses: s.loseResponses}
	runner, err := w.build(r, s)
	if err != nil {
		r.t.Fatalf("consumertest: %v", err)
	}
	ctx, cancel := context.WithCancel(r.ctx)
	w.cancel = cancel
	go func() {
		defer close(w.done)
		w.err = runner.Run(ctx)
	}()
	r.t.Cleanup(w.end)
	return w
}

// closeTimeout limits the wait for connections that the handler has leaked.
const closeTimeout = 5 * time.Second

// end stops the worker and closes its pool. It is idempotent.
func (w *worker) end() {
	w.cancel()
	<-w.done
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		w.tracer.Close()
		w.pool.Close()
	}()
	syncutil.ClosedWithin(closed, closeTimeout)
}

// settled returns a channel that is closed when all messages are acknowledged or the run times out.
func (w *worker) settled() <-chan struct{} {
	settled := make(chan struct{})
	go func() {
		defer close(settled)
		_ = w.source.wait(w.ctx)
	}()
	return settled
}

// finish waits until everything is acknowledged, and stops the worker.
func (w *worker) finish() {
	w.t.Helper()
	select {
	case <-w.settled():
	case <-w.done:
	}
	if w.ctx.Err() != nil {
		w.t.Fatalf("not all messages were settled within %v (Case.Timeout).%s\n\nThe end of the worker's log:\n\n%s",
			w.timeout, w.tracer.stuck(), indent(w.log.String()))
	}
	w.stop()
}

// stop shuts the worker down, and fails the test if the runner returned an error.
func (w *worker) stop() {
	w.t.Helper()
	w.end()
	if w.err != nil {
		w.t.Fatalf("the worker stopped with an error: %v\n\n%s", w.err, indent(w.log.String()))
	}
}

// maxConns is the size of a worker's pool.
const maxConns = 4

func (w *worker) build(r *run, s workerOptions) (*consumer.Runner[pgx.Tx], error) {
	pc := r.db.Pool.Config()
	pc.ConnConfig.Tracer = w.tracer
	if s.proxy != nil {
		pc.ConnConfig.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", s.proxy.Addr())
		}
		if mode := &pc.ConnConfig.DefaultQueryExecMode; *mode == pgx.QueryExecModeCacheStatement {
			*mode = pgx.QueryExecModeCacheDescribe // otherwise dropping replies would block at preparing the commit
		}
	}
	pc.MaxConns = maxConns
	var err error
	w.pool, err = pgxpool.NewWithConfig(r.ctx, pc)
	if err != nil {
		return nil, err
	}
	c := consumer.Config[pgx.Tx]{Handler: r.fixture.Handler}
	if r.fixture.Worker != nil {
		c = r.fixture.Worker(Env{Pool: w.pool, HTTP: &http.Client{Transport: w.provider}, Schema: r.fixture.db.Schema})
	}
	in := r.fixture.Inbox
	in.Schema = r.fixture.db.Schema
	if s.inbox != nil {
		s.inbox(&in)
	}
	c.Inbox, err = inbox.NewWithConfig(w.pool, in)
	if err != nil {
		return nil, err
	}
	c.Source = w.source
	c.Subscriber = r.db.Schema
	c.Logger = slog.New(slog.NewTextHandler(w.log, nil))
	w.adapt(&c, s.single)
	if s.config != nil {
		s.config(&c)
	}
	return consumer.New(c)
}

// adapt wraps the handler with the tracer and shortens the delays.
func (w *worker) adapt(c *consumer.Config[pgx.Tx], single bool) {
	if batch := c.Batch; batch != nil {
		c.Batch = consumer.BatchHandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
			return w.tracer.handle(ctx, tx, ms, func(ctx context.Context) error { return batch.HandleBatch(ctx, tx, ms) })
		})
	} else {
		c.Middleware = append([]consumer.Middleware[pgx.Tx]{w.traced}, c.Middleware...)
	}
	w.batches = (c.Batch != nil && c.MaxBatch != 1) || c.MaxBatch > 1
	if single || (c.Workers <= 1 && c.MaxBatch <= 1 && c.Batch == nil) {
		// A buffer of one keeps later messages from overtaking a retry. Reordering is a separate fault.
		c.Workers = 1
		c.MaxBatch = 1
		c.Buffer = 1
	}
	if c.Attempts > 0 {
		c.Attempts = max(c.Attempts, 3) // injected faults use up attempts
	}
	if c.CrashLimit > 0 {
		c.CrashLimit = max(c.CrashLimit, maxSamples+1) // each sample kills a process, possibly during other messages
	}
	c.MaxTransactions = min(c.MaxTransactions, maxConns-1) // the pool in production may be larger
	c.RetryLater = []time.Duration{}                       // never retry set-aside messages
	c.RetryPoll = time.Hour
	c.Retry = consumer.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	c.Probe = c.Retry
	c.DrainTimeout = 100 * time.Millisecond
	c.AbandonTimeout = time.Second
	c.DeadLetter = nil
	c.OnSetAside = nil
	c.Observer.SetAside = nil
}

func (w *worker) traced(next consumer.Handler[pgx.Tx]) consumer.Handler[pgx.Tx] {
	return consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		return w.tracer.handle(ctx, tx, []*consumer.Message{m}, func(ctx context.Context) error { return next.Handle(ctx, tx, m) })
	})
}

// logBuffer keeps the end of a worker's log for failure reports.
type logBuffer struct {
	mu    sync.Mutex
	lines [][]byte
}

// maxLogLines is how many of the last lines are kept.
const maxLogLines = 20

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.lines) == maxLogLines {
		b.lines = b.lines[1:]
	}
	b.lines = append(b.lines, bytes.Clone(line))
	return len(line), nil
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.TrimRight(string(bytes.Join(b.lines, nil)), "\n")
}

var errFault = errors.New("consumertest: injected failure")
