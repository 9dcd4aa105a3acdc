package consumer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ackafter/ackafter/consumer/internal/keyqueue"
)

// handleResult acknowledges, requeues or rejects the messages of b after an attempt.
func (w *worker[Tx]) handleResult(ctx context.Context, b *batch, res result) {
	t := b.tasks[0]
	batched := len(b.tasks) > 1
	if !batched {
		res = w.transient.escalate(&t.transient, res, b.snapshot)
	}
	if res.err != nil {
		w.stream.lastError.Store(&attemptError{t.m.ID, res.err, time.Now()})
	}
	w.session.permit.recordResult(res, batched)
	switch {
	case res.kind == resultOutage:
		w.handleOutage(ctx, b, res)
	case res.kind == resultCanceled:
		w.log.uncounted(ctx, t.m, "attempt cut short by the shutdown; the message will be delivered again", res.err)
	case res.kind == resultFatal:
		_ = w.supervisor.failOn(t.m, res.err)
	case res.kind == resultRequeue:
		b.isolate(res.failedMessage)
		w.stream.requeue(ctx, b.tasks)
	case res.kind == resultSettled:
		w.settle(ctx, b, res)
	case res.diverted != nil:
		w.divert(ctx, b, res.diverted)
	case batched:
		w.split(ctx, b, res)
	case res.kind == resultContention:
		w.handleContention(ctx, b, res.err)
	case res.kind == resultPossibleOutage:
		w.park(ctx, t, res.err)
	case res.kind == resultFailed:
		w.handleFailure(ctx, t, res)
	case res.kind == resultRejected:
		w.reject(t, res.reason, res.err)
	}
}

// settle acknowledges a committed batch, except for mismatches, which it rejects.
func (w *worker[Tx]) settle(ctx context.Context, b *batch, res result) {
	verdicts := res.verdicts
	if res.diverted == nil {
		w.stream.batchSize.OnSuccess(len(b.tasks))
	} else {
		w.stream.keys.onStored(res.setAside, time.Since(b.began))
	}
	if slices.Contains(verdicts, Processed) || slices.Contains(verdicts, SetAside) {
		w.transient.commits.Add(1) // a duplicate does not show that commits work
	}
	if slices.Contains(verdicts, Processed) {
		w.transient.tracker.RecordCommit(b.snapshot)
	}
	var mismatches []*task
	n := 0
	for i, t := range b.tasks {
		w.stream.markers.onSettled(t, verdicts[i])
		switch verdicts[i] {
		case Mismatch:
			mismatches = append(mismatches, t)
			continue
		case SetAside:
			f := res.setAside.of(t.m)
			w.log.setAside(ctx, f.failure, f.err, false)
			w.overtakes.add(f.failure)
		case Processed:
			if earlier := w.overtakes.processed(t.m); earlier != "" && w.overtakes.warning.allow() {
				w.log.overtook(ctx, t.m, earlier)
			}
		}
		b.tasks[n] = t
		b.ms[n] = t.m
		verdicts[n] = verdicts[i]
		n++
	}
	w.rejectMismatches(ctx, mismatches)
	if n > 0 {
		ages, _ := w.session.Session.(AgeSession)
		w.notifier.settledBatch(ctx, b.ms[:n], verdicts[:n], res.setAside, ages)
		w.stream.acknowledge(ctx, b.tasks[:n], b.ms[:n], verdicts[:n], &w.session.ackTimer)
	}
}

// rejectMismatches schedules ts to be set aside, in order.
func (w *worker[Tx]) rejectMismatches(ctx context.Context, ts []*task) {
	if len(ts) == 0 {
		return
	}
	if !w.policy.canSetAside() {
		_ = w.supervisor.failOn(ts[0].m, ErrMismatch)
		return
	}
	for _, t := range ts {
		w.markRejected(t, ReasonMismatch, ErrMismatch)
	}
	w.stream.requeue(ctx, ts)
}

// handleOutage requeues b. If one of its messages may have caused the outage, the batch is
// halved, so that the message eventually runs alone and is identified.
func (w *worker[Tx]) handleOutage(ctx context.Context, b *batch, res result) {
	if n := len(b.tasks); (res.lostInHandler || res.lostInCommit) && n > 1 {
		for _, t := range b.tasks {
			t.maxBatch = (n + 1) / 2
		}
	}
	if res.reportedByHandler() {
		w.isolateOutage(b, res)
	}
	w.stream.queue.MoveToBack(b.tasks...)
	w.stream.requeue(ctx, b.tasks)
}

// split requeues a failed batch to be processed in smaller ones. It counts no attempt:
// the message at fault will fail again when it runs alone.
func (w *worker[Tx]) split(ctx context.Context, b *batch, res result) {
	n := len(b.tasks)
	switch res.kind {
	case resultContention:
		w.stream.batchSize.OnContention(n, time.Since(b.began))
	case resultRejected: // no handler ran, so little work was lost
	default:
		w.stream.batchSize.OnFailure(n)
	}
	failed := b.taskOf(res.failedMessage)
	if failed != nil && (res.kind == resultFailed || res.kind == resultPossibleOutage) {
		w.transient.tracker.RecordFailure(&failed.transient.pending) // the others may commit before it runs again
	}
	for _, t := range b.tasks {
		switch {
		case t == failed && errors.Is(res.err, ErrHandlerTimeout): // it may have used the whole timeout
			t.maxBatch = 1
		case res.kind == resultContention: // less likely in a smaller batch
			t.maxBatch = (n + 1) / 2
		case failed == nil || t == failed:
			t.maxBatch = 1
		}
	}
	w.log.split(ctx, n, res.err)
	w.stream.requeue(ctx, b.tasks)
}

// handleContention retries the only message of b after a short delay.
func (w *worker[Tx]) handleContention(ctx context.Context, b *batch, err error) {
	t := b.tasks[0]
	now := time.Now()
	if t.transient.contentions == 1 {
		t.nextWarnAt = now.Add(contentionWarnAfter)
	}
	if now.Before(t.nextWarnAt) {
		w.log.uncounted(ctx, t.m, "attempt conflicted with another transaction, and is not counted", err)
	} else {
		w.log.blocked(ctx, t.m, err)
		t.nextWarnAt = now.Add(time.Minute)
	}
	delay := contentionBackoff.delay(t.transient.contentions)
	if b.exclusive { // leave most of the time to the other workers
		delay = max(delay, min(10*now.Sub(b.began), time.Minute))
	}
	w.stream.queue.RequeueAfter(t, delay)
}

// park delays t until other messages show whether err is an outage.
func (w *worker[Tx]) park(ctx context.Context, t *task, err error) {
	w.log.uncounted(ctx, t.m, "possible outage: the attempt counts only if other messages succeed", err)
	queue := w.stream.queue
	pending := t.transient.pending
	if !errors.Is(err, ErrDiskFull) { // a later message may be the one that succeeds
		queue.Lend(t)
	}
	queue.RequeueAfter(t, keyqueue.UntilWoken)
	w.transient.tracker.Park(pending, ambiguousFailure(err), func() bool { return queue.Wake(t) })
}

// handleFailure counts a failed attempt, and schedules t to be retried or set aside.
func (w *worker[Tx]) handleFailure(ctx context.Context, t *task, res result) {
	if errors.Is(res.err, ErrHandlerTimeout) {
		w.stream.batchSize.OnTimeout()
	}
	since := cmp.Or(t.postponedAt, time.Now())
	res = w.policy.applyPostpone(res, time.Since(since))
	switch {
	case w.policy.canSetAside() && !w.policy.retriesImmediately(t.m.Attempt, res):
		w.scheduleSetAside(t, w.policy.failure(t.m, t.m.Attempt, res), res.err)
	case res.postpone > 0:
		t.postponedAt = since
		w.log.uncounted(ctx, t.m, "message postponed", res.err)
		w.stream.queue.Retry(t, res.postpone)
	case res.permanent: // and it cannot be set aside
		_ = w.supervisor.failOn(t.m, res.err)
	default:
		delay := w.policy.delay(t.m.Attempt, res.err)
		w.log.failed(ctx, t.m, res.err, delay)
		t.m.Attempt++
		w.stream.queue.Retry(t, delay)
	}
}
