//go:build unix

package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
)

const (
	// workerCount is the number of workers per broker. The first is never killed, so that leaks show.
	workerCount, spared = 3, 1
	// duplicates is the share of orders that are sent twice. The producer also repeats old ones.
	duplicates = 0.02
	// outageLimit is more than the restart of a server takes.
	outageLimit = 3 * time.Minute
	// heldLimit is how long to wait for an armed worker to commit before killing it anyway.
	heldLimit = 2 * time.Second
	// handOverLimit is how long to wait for a standby to take over from the spared worker.
	handOverLimit = 5 * time.Second
)

// workload is the drill on one broker.
type workload struct {
	*drill.Drill
	name  string
	sent  []drill.Order
	kills []time.Time // of workers
	held  int         // of these: between commit and acknowledgement
	curve []count     // once a second

	disconnect func() int // cuts the connections to the broker; nil unless the workers take turns
}

// count is a sample of the workers' totals.
type count struct {
	at time.Time
	drill.Counts
}

// warmUp waits until the workers are consuming, so that the first fault interrupts something.
func (l *workload) warmUp(ctx context.Context) error {
	l.sent = drill.NewOrders(0, 10, newRandom())
	if err := l.confirm(ctx, l.sent); err != nil {
		return err
	}
	return l.Workers.AwaitSettled(ctx, len(l.sent), outageLimit)
}

// produce publishes orders until stop is closed, and each until it is confirmed.
func (l *workload) produce(ctx context.Context, perSecond int, stop <-chan struct{}) error {
	const interval = 50 * time.Millisecond
	random := newRandom()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-stop:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		orders := drill.NewOrders(len(l.sent), int(interval*time.Duration(perSecond)/time.Second), random)
		l.sent = append(l.sent, orders...)
		messages := drill.WithDuplicates(orders, duplicates, random)
		if random.IntN(20) == 0 {
			messages = append(messages, l.sent[random.IntN(len(l.sent))])
		}
		if err := l.confirm(ctx, messages); err != nil {
			return err
		}
	}
}

func newRandom() *rand.Rand { return rand.New(rand.NewPCG(rand.Uint64(), 0)) }

// confirm retries publishing until the broker confirms all messages in one call.
func (l *workload) confirm(ctx context.Context, messages []drill.Order) error {
	ctx, cancel := context.WithTimeout(ctx, outageLimit)
	defer cancel()
	for {
		err := l.Publish(ctx, messages)
		if err == nil {
			return nil
		}
		if drill.Pause(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("%s does not confirm what is published: %w", l.name, errors.Join(context.Cause(ctx), err))
		}
	}
}

// kill ends a worker with SIGKILL, every other one between a commit and its
// acknowledgement.
func (l *workload) kill(ctx context.Context, n int) error {
	l.handOver(ctx)
	target, err := l.Workers.Pick(ctx, newRandom(), spared, time.Second)
	if err != nil {
		return err
	}
	if n%2 == 0 {
		if err := target.Arm(); err != nil {
			return err
		}
		if target.AwaitHeld(ctx, heldLimit) == nil {
			l.held++
		}
	}
	l.kills = append(l.kills, time.Now())
	return l.Workers.Replace(ctx, target)
}

// handOver takes the queue from the spared worker if the workers take turns. Otherwise that worker would keep it,
// and only standbys would be killed.
func (l *workload) handOver(ctx context.Context) {
	if l.disconnect == nil || l.Workers.AwaitAtWork(ctx, spared, 0) == nil {
		return
	}
	l.Workers.SignalSpared(spared, syscall.SIGSTOP) // or it would be the first to subscribe again
	defer l.Workers.SignalSpared(spared, syscall.SIGCONT)
	l.disconnect()
	_ = l.Workers.AwaitAtWork(ctx, spared, handOverLimit) // a server may be restarting
}

// watch samples the workers' totals until ctx is done.
func (l *workload) watch(ctx context.Context) {
	for drill.Pause(ctx, time.Second) == nil {
		l.curve = append(l.curve, count{time.Now(), l.Workers.Counts()})
	}
}

// result audits the books after everything is settled.
func (l *workload) result(ctx context.Context, began time.Time, seconds float64) (BrokerResult, error) {
	r := BrokerResult{Broker: l.name, Kills: len(l.kills), KillsHeld: l.held}
	var err error
	if r.Report, err = l.Audit(ctx, l.sent); err != nil {
		return r, err
	}
	history, err := l.History(ctx)
	if err != nil {
		return r, err
	}
	r.Retried, r.SetAside = history.Retried, history.SetAside
	r.curves = l.curves(history, began)
	r.Memory, r.Goroutines = trendOf(r.curves.memory, seconds), trendOf(r.curves.goroutines, seconds)
	return r, nil
}

// curves returns what the chart shows.
func (l *workload) curves(history drill.History, began time.Time) (c curves) {
	since := func(t time.Time) float64 { return t.Sub(began).Seconds() }
	for i := 1; i < len(l.curve); i++ {
		from, to := l.curve[i-1], l.curve[i]
		passed := to.at.Sub(from.at).Seconds()
		deliveries, first := to.Deliveries-from.Deliveries, to.Delivered-from.Delivered
		c.deliveries = append(c.deliveries, point{since(to.at), float64(deliveries) / passed})
		c.duplicates = append(c.duplicates, point{since(to.at), float64(deliveries-first) / passed})
	}
	for second := began.Unix(); second < time.Now().Unix(); second++ {
		c.effects = append(c.effects, point{since(time.Unix(second, 0)), float64(history.Effects[second])})
	}
	for _, v := range l.Workers.Usage(spared) {
		c.memory = append(c.memory, point{since(v.At), float64(v.Resident) / (1 << 20)})
		c.goroutines = append(c.goroutines, point{since(v.At), float64(v.Goroutines)})
	}
	for _, t := range l.kills {
		c.kills = append(c.kills, since(t))
	}
	return c
}
