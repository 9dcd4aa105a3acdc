package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

// workerVariable marks a worker process and holds its workerConfig as JSON.
const workerVariable = "ACKAFTER_DRILL_WORKER"

// exitOrphaned is the exit code of a worker whose parent is gone.
const exitOrphaned = 3

// handlers is how many orders a worker handles at once.
const handlers = 4

const subscriber = "ledger"

type workerConfig struct {
	Config
	Name       string
	Batch      Batch
	Dispatcher bool // run an outbox dispatcher instead of a consumer
}

func (c workerConfig) logger() *slog.Logger {
	level := slog.LevelWarn
	if c.Quiet {
		level = slog.LevelError
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}

// IsWorker reports whether this is a worker process. If so, main must exit with the result of WorkerMain.
func IsWorker() bool { return os.Getenv(workerVariable) != "" }

// WorkerMain runs a worker until SIGTERM or until the parent exits, and returns the exit code.
func WorkerMain() int {
	signal.Ignore(os.Interrupt) // the parent handles Ctrl-C
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := work(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "drill worker:", err)
		return 1
	}
	return 0
}

func work(ctx context.Context) error {
	var c workerConfig
	if err := json.Unmarshal([]byte(os.Getenv(workerVariable)), &c); err != nil {
		return fmt.Errorf("%s: %w", workerVariable, err)
	}
	slog.SetDefault(c.logger())
	b, err := brokerNamed(c.Broker)
	if err != nil {
		return err
	}
	publisher, err := b.publisher(c.Config)
	if err != nil {
		return err
	}
	if c.Dispatcher {
		return dispatch(ctx, c, publisher)
	}
	source, err := b.source(c.Config, c.Name, c.Batch.Max)
	if err != nil {
		return err
	}
	fp := &failpoint{Source: source, parent: &parentPipe{out: os.Stdout}, messageID: b.messageID}
	arm := func() { fp.armed.Store(true) }
	var control *noOutbox
	if c.NoOutbox {
		control = &noOutbox{trap: trap{parent: fp.parent}, publisher: publisher, topic: c.EventsTo}
		arm = control.arm
	}
	go readCommands(os.Stdin, arm)
	var reporter sync.WaitGroup
	defer reporter.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reporter.Go(func() { fp.parent.reportUsage(ctx) })

	if c.Embed == EmbedApp || c.Batch.App {
		return consumeInApp(ctx, c, fp)
	}
	return consume(ctx, c, fp, control)
}

// consume is the main function of a worker with a pool of its own.
func consume(ctx context.Context, c workerConfig, fp *failpoint, control *noOutbox) error {
	pool, err := openPool(ctx, c.DatabaseURL, handlers+1)
	if err != nil {
		return err
	}
	if c.Embed == EmbedOnce {
		return runOnce(ctx, c, fp, pool)
	}
	runner, err := newRunner(c, fp, control, pool)
	if err != nil {
		return err
	}
	if err := runner.Run(ctx); err != nil {
		return err // without closing the pool, which would wait for a handler that hangs
	}
	pool.Close()
	return nil
}

func openPool(ctx context.Context, url string, connections int32) (*pgxpool.Pool, error) {
	c, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	c.MaxConns = connections
	return pgxpool.NewWithConfig(ctx, c)
}

func newRunner(c workerConfig, fp *failpoint, control *noOutbox, pool *pgxpool.Pool) (*consumer.Runner[pgx.Tx], error) {
	var in consumer.Inbox[pgx.Tx] = noInbox{pool: pool}
	if !c.NoInbox {
		var err error
		in, err = inbox.NewWithConfig(pool, inbox.Config{Schema: c.Name})
		if err != nil {
			return nil, err
		}
	}
	book := ledger{c.Name}.handler(c.Batch.Queued)
	if control != nil {
		control.Inbox = in
		in = control
	} else if c.EventsTo != "" {
		book = writeEvents(c.EventsTo, book)
	}
	workers := handlers
	if c.Batch.Max > 1 {
		workers = 1 // on few accounts, batches of one process would wait for each other
	}
	config := consumer.Config[pgx.Tx]{
		Subscriber:   subscriber,
		Source:       fp,
		Inbox:        in,
		MessageID:    fp.messageID,
		Handler:      consumer.JSON(book),
		MaxBatch:     c.Batch.Max,
		Workers:      workers,
		NoRewind:     !c.Rewind,
		Unordered:    !c.KeepOrder,
		Key:          func(m *consumer.Message) []byte { return []byte(m.Headers.Get(keyHeader)) },
		StartTimeout: 2 * time.Minute, // it may start during a server restart
	}
	if c.Embed == EmbedPush {
		config.Source = pushSource(c, fp)
	}
	c.adaptToDrill(&config)
	return consumer.New(config)
}

// adaptToDrill changes the settings that only a drill needs.
func (c workerConfig) adaptToDrill(config *consumer.Config[pgx.Tx]) {
	config.CrashLimit = 1000                      // the kills are not caused by messages
	config.DrainTimeout = 1500 * time.Millisecond // below the Kafka rebalance timeout
	if c.Faulty {
		injectFailures(config)
	}
}
