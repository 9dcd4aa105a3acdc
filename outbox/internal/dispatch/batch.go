package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/internal/util/unwrap"
)

var errPublishedLate = errors.New("the publisher returned after its transaction had ended, so the batch will be sent again")

// relay moves batches of events from a queue to the publisher. It is safe for concurrent use.
type relay struct {
	cfg      Config
	schedule retrySchedule
	store    *store
	budget   *pgtx.Budget
	health   *health
	targets  *targets
	wake     func() // called when a detached call has been settled
	blocked  *blockedLanes

	detached     detachedCalls
	settlers     sync.WaitGroup // one goroutine per detached call
	groups       settlementGroups
	storeResults func([]settlement) // storeDetached, with a context that outlives the calls
}

// dispatchBatch reads, publishes and settles one batch in one transaction. It returns the
// events that it read. Slow calls may be detached, and are then settled in the background.
func (r *relay) dispatchBatch(ctx context.Context, q queue) (entries []*entry, err error) {
	readCtx, cancel := context.WithTimeout(ctx, r.cfg.DatabaseTimeout)
	defer cancel()
	conn, slot, err := r.budget.Acquire(readCtx, pgtx.Part{Name: r.cfg.subscriber(), Kind: pgtx.Publisher})
	if err != nil {
		return nil, fmt.Errorf("get a connection: %w", err)
	}
	release := sync.OnceFunc(func() {
		pgtx.Release(conn, err) // closes the connection if the transaction is still open
		slot.Release()
	})
	defer release()
	entries, err = q.take(readCtx, conn)
	if err != nil {
		return nil, fmt.Errorf("read events: %w", err)
	}

	r.detached.exclude(entries)
	f := &fanout{cfg: &r.cfg, targets: r.targets, health: r.health, schedule: r.schedule, undelivered: r.store.undelivered}
	f.start(ctx, entries)
	slow := f.awaitFast(ctx)
	if len(slow) > 0 && r.canDetach() {
		r.detached.add(slow)
		r.detached.reportLoad(r.targets)
	} else if len(slow) > 0 {
		slow = nil
		inTime := r.awaitPublisher(ctx, f)
		if !inTime {
			release()
			f.awaitAll(nil) // the same keys must not be passed to the publisher twice at once
			return nil, errPublishedLate
		}
	}
	var b pgx.Batch
	q.settle(&b, entries, slow)
	err = r.commit(ctx, conn, &b, entries)
	for _, c := range slow {
		r.settlers.Go(func() { r.settleDetached(ctx, q, c) })
	}
	return entries, cmp.Or(f.outage, err)
}

// canDetach reports whether a batch may commit without the results of its slow calls.
func (r *relay) canDetach() bool {
	_, hasTargets := unwrap.Find[brokers.Targeter](r.cfg.Publisher)
	return hasTargets
}

// awaitPublisher reports whether all calls return while the transaction can still commit.
func (r *relay) awaitPublisher(ctx context.Context, f *fanout) bool {
	ctx, cancelGrace := syncutil.WithGracePeriod(ctx, r.cfg.AbandonTimeout)
	defer cancelGrace()
	ctx, cancel := context.WithTimeout(ctx, r.cfg.idleTimeout())
	defer cancel()
	return f.awaitAll(ctx.Done())
}

// commit sends b, which stores the state of entries, and ends the transaction.
func (r *relay) commit(ctx context.Context, conn *pgxpool.Conn, b *pgx.Batch, entries []*entry) error {
	queueTimeline(b, &r.cfg, entries)
	b.Queue("commit")
	ctx, cancel := context.WithTimeout(ctx, r.cfg.DatabaseTimeout)
	defer cancel()
	if err := conn.SendBatch(ctx, b).Close(); err != nil {
		return fmt.Errorf("settle %d events, which will be sent again: %w", len(entries), err)
	}
	r.blocked.noteChanges(entries)
	r.health.operator.count(entries)
	r.logFailures(entries)
	return nil
}

// settleDetached waits for a detached call, and stores its results in a new transaction.
func (r *relay) settleDetached(ctx context.Context, q queue, c *call) {
	defer r.wake()
	defer r.detached.reportLoad(r.targets)
	defer r.detached.remove(c)
	<-c.done
	for i, e := range c.entries {
		clone := *e // the batch may still be reading e
		c.entries[i] = &clone
	}
	if ctx.Err() != nil {
		c.ignoreCancellation()
	}
	_ = c.finish(r.targets, r.schedule) // an outage pauses the call's targets
	r.groups.join(settlement{queue: q, entries: c.entries, callID: c.id, mayWait: r.targets.localHasReserve()}, r.storeResults)
}

func (r *relay) storeDetached(ctx context.Context, group []settlement) {
	first := group[0].entries[0].ID
	err := r.commitDetached(ctx, group)
	if err != nil && ctx.Err() == nil {
		r.cfg.Logger.Warn("outbox: cannot store the results of slow calls, so their events will be sent again", "first", first, "error", err)
	}
}

func (r *relay) commitDetached(ctx context.Context, group []settlement) (err error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.DatabaseTimeout)
	defer cancel()
	// This may wait for a batch whose publisher needs the pool's last connection.
	conn, slot, err := r.budget.Acquire(ctx, pgtx.Part{Name: r.cfg.subscriber(), Kind: pgtx.Publisher})
	if err != nil {
		return err
	}
	defer slot.Release()
	defer func() { pgtx.Release(conn, err) }()
	// The timeline and the check of row-level security must know which rows are still there.
	if group[0].scope() == noLocks && !r.cfg.Timeline && !r.store.features().rowSecurity {
		return r.removePublished(ctx, conn, group)
	}
	return r.relocateAndCommit(ctx, conn, group)
}

// removePublished stores a group of the scope noLocks in one round trip.
func (r *relay) removePublished(ctx context.Context, conn *pgxpool.Conn, group []settlement) error {
	var rows publishedRows
	for _, s := range group {
		rows.add(s)
	}
	var foundAll bool
	b := r.store.begin()
	rows.queueRemoval(b, r.store).Exec(func(tag pgconn.CommandTag) error {
		foundAll = tag.RowsAffected() == int64(len(rows.entries))
		return nil
	})
	err := r.commit(ctx, conn, b, rows.entries)
	for _, e := range rows.entries {
		e.removed.Store(err == nil && foundAll) // otherwise the shard reads them again
	}
	return err
}

// relocateAndCommit finds the rows of a group again, and then settles those as a batch does.
func (r *relay) relocateAndCommit(ctx context.Context, conn *pgxpool.Conn, group []settlement) error {
	// The calls of one batch share their statements.
	callIDs := map[queue][]int64{}
	entries := map[queue][]*entry{}
	for _, s := range group {
		callIDs[s.queue] = append(callIDs[s.queue], s.callID)
		entries[s.queue] = append(entries[s.queue], s.entries...)
	}
	relocation := r.store.begin()
	for q := range entries {
		q.relocate(relocation, callIDs[q], entries[q])
	}
	if err := conn.SendBatch(ctx, relocation).Close(); err != nil {
		return err
	}
	var results pgx.Batch
	var all []*entry
	for q := range entries {
		found := slices.DeleteFunc(entries[q], func(e *entry) bool { return e.ctid == "" })
		q.settle(&results, found, nil)
		all = append(all, found...)
	}
	err := r.commit(ctx, conn, &results, all)
	for _, e := range all {
		e.removed.Store(err == nil && e.settled())
	}
	return err
}

// maintain renews leases and forgets idle targets until stop is closed or ctx is done.
func (r *relay) maintain(ctx context.Context, stop <-chan struct{}) {
	for !syncutil.ClosedWithin(stop, renewInterval) && ctx.Err() == nil {
		r.targets.prune()
		// The lease of a call that ignores its timeout expires, so that another dispatcher takes over.
		calls := r.detached.youngerThan(r.cfg.callLimit(r.cfg.idleTimeout()))
		if len(calls) == 0 {
			continue
		}
		if err := r.store.renewLeases(ctx, calls); err != nil {
			r.cfg.Logger.Debug("outbox: cannot renew leases", "error", err) // polling reports outages
		}
	}
}

// logFailures summarizes the failures of a batch. It omits topics, which may be URLs with secrets.
func (r *relay) logFailures(entries []*entry) {
	var later, rejected, never []*entry
	for _, e := range entries {
		switch {
		case e.failure == nil || e.failure.reason == consumer.ReasonBehind:
		case e.failure.delaySeconds == nil:
			never = append(never, e)
		case e.failure.reason == consumer.ReasonPermanent:
			rejected = append(rejected, e)
		default:
			later = append(later, e)
		}
	}
	if len(rejected) > 0 {
		r.cfg.Logger.Error("outbox: the broker has rejected events, which block their keys and require action",
			"events", len(rejected), "first", rejected[0].ID, "error", rejected[0].failure.text)
	}
	if len(later) > 0 {
		r.cfg.Logger.Warn("outbox: events failed and will be retried",
			"events", len(later), "first", later[0].ID, "error", later[0].failure.text)
	}
	if len(never) > 0 {
		r.cfg.Logger.Error("outbox: events are set aside permanently",
			"events", len(never), "first", never[0].ID, "error", never[0].failure.text)
	}
}
