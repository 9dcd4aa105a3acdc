package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

const (
	// heatTimeout allows time to insert 10 million rows twice.
	heatTimeout    = 8 * time.Minute
	cleanupTimeout = time.Minute
	// turnPause lets the last acknowledgements and deliveries of a turn finish before the next begins.
	turnPause = 10 * time.Millisecond
)

// measure runs the cases of a heat in turns.
func measure(ctx context.Context, db *database, h heat) (heatResult, error) {
	ctx, cancel := context.WithTimeout(ctx, heatTimeout)
	defer cancel()
	if h.contest.isPart() {
		return measurePart(ctx, h)
	}
	return measureConsumers(ctx, db, h)
}

// measureConsumers runs each case in its own process, and audits its effects.
func measureConsumers(ctx context.Context, db *database, h heat) (result heatResult, err error) {
	if h.contest.comparesCost() {
		if err := db.checkLocal(ctx); err != nil {
			return result, err
		}
	}
	var b broker
	if h.broker != noBroker {
		b, err = openBroker(h.broker)
		if err != nil {
			return result, err
		}
	}
	var names []string
	contenders := map[string]*contender{}
	defer func() {
		for _, c := range contenders {
			c.close(ctx)
		}
	}()
	for _, c := range h.cases {
		names = append(names, c.Name)
		contenders[c.Name] = &contender{db: db, broker: b, task: task{
			Case: c, Broker: h.broker, Middle: h.contest.middle, Cost: h.contest.comparesCost(), Profiles: h.profiles,
		}}
		if err := contenders[c.Name].prepare(ctx, h); err != nil {
			return result, fmt.Errorf("prepare %s: %w", c.Name, err)
		}
	}
	if _, err := db.pool.Exec(ctx, "checkpoint"); err != nil { // or a turn would pay for the preparation
		return result, err
	}
	for _, name := range names {
		if err := contenders[name].start(ctx); err != nil {
			return result, fmt.Errorf("start %s: %w", name, err)
		}
	}
	figures, err := turns.Run(h.rounds, names, func(name string) (float64, error) {
		time.Sleep(turnPause)
		if h.contest.comparesCost() {
			return contenders[name].costTurn(ctx)
		}
		return contenders[name].turn(ctx)
	})
	if err != nil {
		return result, err
	}
	usages := map[string]usage{}
	for _, name := range names {
		usages[name], err = contenders[name].finish(ctx)
		if err != nil {
			return result, fmt.Errorf("%s: %w", name, err)
		}
	}
	return newHeatResult(h, figures, usages), nil
}

// contender is the parent's side of one case: its schema, its queue and its process.
type contender struct {
	db     *database
	broker broker // nil if the heat has none
	task   task

	messages    int     // that the process handles, including its warm-up
	unpublished []order // the later turns of a case with Restarts
	turns       int
	wal         int64 // bytes written during the turns after the warm-up
	process     *process
}

// prepare creates the schema and fills the queue. The caller must call close, even after an error.
func (c *contender) prepare(ctx context.Context, h heat) (err error) {
	workload := c.task.Case
	c.messages = workload.messages(h.rounds)
	c.task.Schema, err = c.db.prepare(ctx, workload)
	if err != nil || workload.writesCommands() {
		return err
	}
	queue := "bench-" + strings.ToLower(rand.Text()[:10])
	if err := c.broker.create(ctx, queue, workload); err != nil {
		return err
	}
	c.task.Queue = queue
	if workload.Restarts {
		c.unpublished = orders(workload, c.messages)
		return nil
	}
	return c.broker.publish(ctx, queue, orders(workload, c.messages+h.spare))
}

func (c *contender) start(ctx context.Context) (err error) {
	c.process, err = startProcess(ctx, c.task)
	return err
}

// turn lets the process handle the messages of one turn, and returns its rate.
func (c *contender) turn(ctx context.Context) (perSecond float64, err error) {
	if err := c.publishBacklog(ctx); err != nil {
		return 0, err
	}
	before, err := c.db.walPosition(ctx)
	if err != nil {
		return 0, err
	}
	perSecond, err = c.process.turn()
	if err != nil {
		return 0, err
	}
	after, err := c.db.walPosition(ctx)
	c.turns++
	if c.turns > turns.WarmUp {
		c.wal += after - before
	}
	return perSecond, err
}

// publishBacklog publishes the messages of the next turn, unless prepare has done so.
func (c *contender) publishBacklog(ctx context.Context) error {
	if len(c.unpublished) == 0 {
		return nil
	}
	size := c.task.Case.Turn
	if c.turns < turns.WarmUp {
		size = c.task.Case.WarmUp
	}
	backlog := c.unpublished[:size]
	c.unpublished = c.unpublished[size:]
	return c.broker.publish(ctx, c.task.Queue, backlog)
}

// costTurn is like turn, but returns the microseconds of the server's CPU time for each message.
func (c *contender) costTurn(ctx context.Context) (micros float64, err error) {
	before, err := c.db.sessionTimes(ctx, c.task.Schema)
	if err != nil {
		return 0, err
	}
	if _, err := c.turn(ctx); err != nil {
		return 0, err
	}
	time.Sleep(turnPause) // the last event is deleted after it has been counted
	after, err := c.db.sessionTimes(ctx, c.task.Schema)
	if err != nil {
		return 0, err
	}
	used := max(after.since(before), time.Microsecond) // an estimate needs positive samples
	return float64(used.Microseconds()) / float64(c.task.Case.Turn), nil
}

// usage is what a case has used for each message.
type usage struct {
	Trips      float64 `json:"round_trips_per_message"`
	Statements float64 `json:"statements_per_message"`
	// WAL includes the handler's update.
	WAL float64 `json:"wal_bytes_per_message"`
	// Disk is the size of processed_messages and its index, divided by its rows.
	Disk float64 `json:"disk_bytes_per_record"`
	// DelayMillis is the median delay from a commit to its handler, or zero if it was not measured.
	DelayMillis float64 `json:"median_delay_ms,omitempty"`
	// Calls is the most calls in flight, and Memory the most bytes of the process. Both are zero without a CallTime.
	Calls  int    `json:"calls_in_flight,omitempty"`
	Memory uint64 `json:"memory_bytes,omitempty"`
}

// finish stops the process, and checks that it has produced the expected rows.
func (c *contender) finish(ctx context.Context) (usage, error) {
	total, err := c.process.stop()
	if err != nil {
		return usage{}, err
	}
	workload := c.task.Case
	want := expected{effects: c.messages}
	if workload.keepsRecords() {
		want.records = workload.OldRows + c.messages
	}
	if err := c.db.audit(ctx, c.task.Schema, want); err != nil {
		return usage{}, err
	}
	measured := float64((c.turns - turns.WarmUp) * workload.Turn)
	u := usage{
		Trips:       float64(total.Sent.Trips) / measured,
		Statements:  float64(total.Sent.Statements) / measured,
		WAL:         float64(c.wal) / measured,
		Calls:       total.Calls,
		Memory:      total.Memory,
		DelayMillis: total.Delay.Seconds() * 1000,
	}
	if workload.keepsRecords() {
		u.Disk, err = c.db.recordSize(ctx, c.task.Schema, want.records)
	}
	return u, err
}

// close removes whatever prepare and start have created, even if ctx is canceled. It only prints its
// errors, because they do not invalidate the measurement.
func (c *contender) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if c.process != nil {
		c.process.kill()
	}
	if err := c.db.drop(ctx, c.task.Schema); err != nil {
		fmt.Fprintf(os.Stderr, "bench: drop the schema %s: %v\n", c.task.Schema, err)
	}
	if c.task.Queue == "" {
		return
	}
	if err := c.broker.delete(ctx, c.task.Queue); err != nil {
		fmt.Fprintf(os.Stderr, "bench: delete the queue %s: %v\n", c.task.Queue, err)
	}
}
