package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/testutil/turns"
)

const (
	// heatTimeout allows time to insert 10 million rows twice.
	heatTimeout    = 30 * time.Minute
	cleanupTimeout = time.Minute
	// turnPause lets the last acknowledgements and deliveries of a turn finish before the next begins.
	turnPause = 10 * time.Millisecond
)

// measure runs the cases of a heat in turns, and audits their effects.
func measure(ctx context.Context, db *database, h heat) (result heatResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, heatTimeout)
	defer cancel()
	b, err := openBroker(h.Broker)
	if err != nil {
		return result, err
	}
	var names []string
	contenders := map[string]*contender{}
	defer func() {
		for _, c := range contenders {
			err = errors.Join(err, c.close(ctx))
		}
	}()
	for _, c := range h.Cases {
		names = append(names, c.Name)
		contenders[c.Name] = &contender{db: db, broker: b, task: task{Case: c, Middle: h.contest.middle, Profiles: h.Profiles}}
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
	rates, err := turns.Run(h.Rounds, names, func(name string) (float64, error) {
		time.Sleep(turnPause)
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
	return newHeatResult(h, rates, usages), nil
}

// contender is the parent's side of one case: its schema, its queue and its process.
type contender struct {
	db     *database
	broker broker
	task   task

	want        expected
	unpublished []order    // with a Rate
	publisher   *publisher // with a Rate
	process     *process
}

// prepare creates the schema and fills the queue. The caller must call close, even after an error.
func (c *contender) prepare(ctx context.Context, h heat) (err error) {
	workload := c.task.Case
	n := (turns.WarmUp + h.Rounds) * workload.Turn
	all := orders(workload, n+h.Spare)
	c.want = expect(workload, all[:n])
	c.task.Schema, err = c.db.prepare(ctx, workload, all[:n])
	if err != nil {
		return err
	}
	queue := "bench-" + strings.ToLower(rand.Text()[:10])
	if err := c.broker.create(ctx, queue, workload.Workers); err != nil {
		return err
	}
	c.task.Queue = queue
	if workload.Stored {
		all = all[:workload.Turn]
	}
	if workload.Rate == 0 {
		return c.broker.publish(ctx, queue, all)
	}
	c.unpublished = all
	c.publisher, err = openPublisher(c.broker, queue)
	return err
}

func (c *contender) start(ctx context.Context) (err error) {
	c.process, err = startProcess(ctx, c.task)
	return err
}

// turn lets the process handle the messages of one turn, and returns its rate.
func (c *contender) turn(ctx context.Context) (perSecond float64, err error) {
	c.process.beginTurn()
	if workload := c.task.Case; workload.Rate > 0 {
		if err := c.publisher.publishAtRate(ctx, c.unpublished[:workload.Turn], workload.Rate); err != nil {
			return 0, err
		}
		c.unpublished = c.unpublished[workload.Turn:]
	}
	err = c.process.read(&perSecond)
	return perSecond, err
}

// finish stops the process, and checks that it has produced the expected rows.
func (c *contender) finish(ctx context.Context) (usage, error) {
	u, err := c.process.stop()
	if err != nil {
		return u, err
	}
	return u, c.db.audit(ctx, c.task.Schema, c.want)
}

// close removes whatever prepare and start have created, even if ctx is canceled.
func (c *contender) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if c.process != nil {
		c.process.kill()
	}
	if c.publisher != nil {
		c.publisher.close()
	}
	err := c.db.drop(ctx, c.task.Schema)
	if c.task.Queue != "" {
		err = errors.Join(err, c.broker.delete(ctx, c.task.Queue))
	}
	return err
}
