package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// run is the state of one drill.
type run struct {
	options
	*drill.Drill
	second    *drill.Drill                  // receives the events; nil without -outbox
	databases *servers.ReplicatedPostgreSQL // nil without -failover
	random    *rand.Rand
	out       io.Writer

	mu                sync.Mutex // guards the fields below
	published         int        // including duplicates
	killed            int
	held              int // kills between commit and acknowledgement
	killedDispatchers int
}

// cleanUpLimit is the timeout for cleanup, also after Ctrl-C.
const cleanUpLimit = 20 * time.Second

// killLimit is the time allowed per kill, because a broker may be slow to detect a dead worker.
const killLimit = 10 * time.Second

// runDrill runs and audits a drill. An error means that it could not run. It always removes its queue
// and schema unless this process gets SIGKILL; the workers exit even then.
func runDrill(ctx context.Context, o options, out io.Writer) (_ drill.Report, err error) {
	limit := time.Minute + time.Duration(o.messages)*5*time.Millisecond + time.Duration(o.kills)*killLimit
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the drill is not over after %v", limit))
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	defer func() {
		if ctx.Err() != nil && err != nil {
			err = context.Cause(ctx) // the root cause
		}
	}()

	config, err := o.config()
	if err != nil {
		return drill.Report{}, err
	}
	sharedDatabase := config.DatabaseURL
	var databases *servers.ReplicatedPostgreSQL
	if o.failover != "" {
		var removeDatabases func() error
		databases, removeDatabases, err = startDatabases(ctx)
		if err != nil {
			return drill.Report{}, err
		}
		defer func() { err = errors.Join(err, removeDatabases()) }()
		config.DatabaseURL = databases.URL()
	}
	remove := func(d *drill.Drill) {
		cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpLimit)
		defer cancel()
		err = errors.Join(err, d.Close(cleanUp))
	}
	var second *drill.Drill
	if o.outbox != "" {
		receiver := config
		receiver.DatabaseURL = sharedDatabase                      // it keeps the events that a failover makes the sender repeat
		receiver.Batches = []drill.Batch{{Max: 100, Queued: true}} // so that one worker keeps up
		second, err = drill.Open(ctx, receiver, fail)
		if err != nil {
			return drill.Report{}, err
		}
		defer remove(second)
		config.EventsTo = second.Name
		config.NoOutbox = o.outbox == outboxOff
	}
	d, err := drill.Open(ctx, config, fail)
	if err != nil {
		return drill.Report{}, err
	}
	defer remove(d)
	fmt.Fprintf(out, "%d orders over %s, %d workers, %d kills, inbox %s, -seed %d; queue and schema %s\n",
		o.messages, o.broker, o.workers, o.kills, o.inbox.String(), o.seed, d.Name)
	r := &run{options: o, Drill: d, second: second, databases: databases, random: rand.New(rand.NewPCG(o.seed, 0)), out: out}
	return r.execute(ctx)
}

// config finds the servers.
func (o options) config() (drill.Config, error) {
	variable, err := drill.BrokerVariable(o.broker)
	if err != nil {
		return drill.Config{}, err
	}
	databaseURL, databaseErr := servers.DatabaseURL()
	brokerURL, brokerErr := checkout.Lookup(variable)
	return drill.Config{
		Broker: o.broker, BrokerURL: brokerURL, DatabaseURL: databaseURL, NoInbox: !bool(o.inbox), Embed: o.embed,
		Batches:   []drill.Batch{{Max: o.maxBatch, Queued: o.maxBatch > 1}},
		KeepOrder: bool(o.inbox) && o.outbox != outboxOff, // the controls have no inbox that could keep it
		Rewind:    o.rewinds(),
		Quiet:     o.demo, // one kill can log a warning for each message of a batch
	}, errors.Join(databaseErr, brokerErr)
}

func (r *run) execute(ctx context.Context) (drill.Report, error) {
	if err := r.startProcesses(); err != nil {
		return drill.Report{}, err
	}
	sent := drill.NewOrders(0, r.messages, r.random)
	stop := r.showProgress()
	err := r.killInRounds(ctx, sent)
	stop()
	if err != nil {
		return drill.Report{}, err
	}
	report, err := r.audit(ctx, sent)
	for i, problem := range report.Problems {
		if i == 3 {
			fmt.Fprintf(r.out, "… and %d more\n", len(report.Problems)-i)
			break
		}
		fmt.Fprintln(r.out, problem)
	}
	return report, err
}
