// Package drill runs worker processes that book transfers in a ledger, and audits the ledger for lost
// and duplicate bookings.
//
// The caller injects the faults: examples/chaos kills workers, and test/soak also restarts servers.
// Workers are child processes of the same program, whose main must begin with [IsWorker] and [WorkerMain].
package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
)

// Config configures a drill's servers and workers.
type Config struct {
	// Broker is one of BrokerNames, and BrokerURL its address.
	Broker, BrokerURL string
	// BrokerVia, if set, is the host:port of a proxy for a single Kafka broker. All connections go there,
	// regardless of the advertised address.
	BrokerVia string
	// DatabaseURL is the address of PostgreSQL.
	DatabaseURL string
	// Embed is EmbedApp, or EmbedOnce or EmbedPush for workers with their own loop. Empty means a plain runner.
	Embed string
	// NoInbox disables deduplication.
	NoInbox bool
	// EventsTo is the Name of another drill, which gets each booked order as an event. Empty
	// means no events.
	EventsTo string
	// NoOutbox makes the workers publish the events directly, after the commit.
	NoOutbox bool
	// Batches are assigned to the workers round-robin. Batch.Queued cannot be used with NoInbox.
	Batches []Batch
	// KeepOrder is the opposite of consumer.Config.Unordered.
	KeepOrder bool
	// Rewind sets rewinds.
	Rewind bool
	// Faulty makes the first attempts at some orders fail in various ways.
	Faulty bool
	// Log receives the workers' logs. Nil means standard error.
	Log *os.File `json:"-"`
	// Quiet suppresses the workers' warnings.
	Quiet bool
}

// Batch is a worker's batch configuration.
type Batch struct {
	Max    int  // orders in a transaction, at least 1
	Queued bool // pipeline the statements with inbox.Queue
	App    bool // use EmbedApp, whatever Config.Embed is
}

// Drill is a queue, a ledger, and the workers between them.
type Drill struct {
	Name        string // of the queue, and of the ledger's schema
	Workers     *Supervisor
	Dispatchers *Supervisor // of the outbox
	pool        *pgxpool.Pool
	ledger      ledger
	queue       queue
}

// Open creates the queue and the ledger, but starts no workers. fail is called if a worker exits
// unexpectedly. After an error there is nothing to close.
func Open(ctx context.Context, c Config, fail func(error)) (_ *Drill, err error) {
	b, err := brokerNamed(c.Broker)
	if err != nil {
		return nil, err
	}
	name := "drill_" + strings.ToLower(rand.Text()[:12])
	d := &Drill{Name: name, ledger: ledger{name}}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close(context.WithoutCancel(ctx)))
		}
	}()
	d.Workers, err = newSupervisor(workerConfig{Config: c, Name: name}, fail)
	if err != nil {
		return nil, err
	}
	d.Dispatchers, err = newSupervisor(workerConfig{Config: c, Name: name, Dispatcher: true}, fail)
	if err != nil {
		return nil, err
	}
	d.pool, err = openPool(ctx, c.DatabaseURL, 2)
	if err != nil {
		return nil, err
	}
	if err := d.ledger.create(ctx, d.pool); err != nil {
		return nil, err
	}
	d.queue, err = b.open(ctx, c, name)
	return d, err
}

// newSupervisor returns a supervisor that runs this program as its workers.
func newSupervisor(c workerConfig, fail func(error)) (*Supervisor, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	command := func(number int) (*exec.Cmd, error) {
		c.Batch = c.Batches[number%len(c.Batches)]
		config, err := json.Marshal(c)
		if err != nil {
			return nil, err
		}
		cmd := exec.Command(program)
		cmd.Env = append(os.Environ(), workerVariable+"="+string(config))
		cmd.Stderr = cmp.Or(c.Log, os.Stderr)
		return cmd, nil
	}
	return &Supervisor{
		command: command,
		fail:    fail,
		changed: make(chan struct{}, 1),
		totals:  totals{delivered: make(map[string]bool), settled: make(map[string]bool)},
		usage:   make(map[int][]Usage),
	}, nil
}

// Publish returns once the broker has confirmed every order. After an error, publish all of them
// again. It reconnects automatically and is not safe for concurrent use.
func (d *Drill) Publish(ctx context.Context, orders []Order) error {
	return d.queue.publish(ctx, orders)
}

// Close kills the workers and then removes the queue and the ledger.
func (d *Drill) Close(ctx context.Context) error {
	var errs []error
	if d.Workers != nil {
		errs = append(errs, d.Workers.KillAll(ctx))
	}
	if d.Dispatchers != nil {
		errs = append(errs, d.Dispatchers.KillAll(ctx))
	}
	if d.queue != nil {
		errs = append(errs, d.queue.delete(ctx))
	}
	if d.pool != nil {
		errs = append(errs, d.ledger.drop(ctx, d.pool))
		d.pool.Close()
	}
	return errors.Join(errs...)
}
