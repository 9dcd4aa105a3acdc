package dispatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

var errRowsChanged = errors.New("waiting events were modified in the table, and will be read again")

// shardQueue is the queue for one batch of a shard: some of its held events, and then new ones.
type shardQueue struct {
	store    *store
	from     cursor
	features features
	reader   *shardReader
	plan     batchPlan

	// Set by take.
	locked     bool // the batch owns the shard, and may publish what it has read
	anyBlocked bool // some lane of the destination waits for a retry
	reread     []*entry
}

// scans returns the queries for new rows that the batch runs.
func (q *shardQueue) scans() []*scan {
	return slices.DeleteFunc([]*scan{q.plan.topic, q.plan.main}, func(s *scan) bool { return s == nil })
}

func (q *shardQueue) take(ctx context.Context, conn *pgxpool.Conn) ([]*entry, error) {
	var replicated []int64
	var err error
	if q.from.standbys {
		replicated, err = q.awaitStandby(ctx, conn)
		if err != nil {
			return nil, fmt.Errorf("wait for the synchronous standby: %w", err)
		}
	}
	if err := q.read(ctx, conn); err != nil {
		return nil, err
	}
	if !q.locked {
		return nil, nil
	}
	if !q.plan.selected.matches(q.reread) {
		return nil, errRowsChanged
	}
	entries := slices.Clone(q.reread)
	waited := len(q.reread)
	for _, s := range q.scans() {
		if q.from.standbys {
			s.keepReplicated(replicated)
		}
		entries = append(entries, s.entries...)
		if s.kind == oneTopic {
			waited = len(entries)
		}
	}
	for i, e := range entries {
		e.hasWaited = i < waited
		isNew := i >= len(q.reread)
		if q.reader.leased[e.lane] {
			e.state = inFlight
		} else if isNew && q.reader.held.blocks(e.lane, q.plan.selected) {
			e.state = deferred
		}
	}
	if q.anyBlocked && len(entries) > 0 {
		err = q.markBlocked(ctx, conn, entries)
	}
	return entries, err
}

// read begins the batch's transaction, locks the shard and reads the planned rows, in one round trip.
func (q *shardQueue) read(ctx context.Context, conn *pgxpool.Conn) error {
	s := q.store
	b := s.begin()
	b.Queue(s.sql.lock, q.lockID(), q.from.epoch).QueryRow(func(r pgx.Row) error { return r.Scan(&q.locked) })
	var leased []int64
	// This comes before the events, which are deleted together with their lease.
	b.Queue(s.sql.leased, q.from.shard, s.destination, s.owner).QueryRow(func(r pgx.Row) error { return r.Scan(&leased) })
	if len(q.plan.selected.seqs) > 0 {
		b.Queue(s.sql.reread, q.from.shard, s.destination, q.plan.selected.seqs).Query(func(rows pgx.Rows) (err error) {
			var e entry
			q.reread, err = e.collect(rows, &e.seq, &e.ctid)
			return err
		})
	}
	for _, scan := range q.scans() {
		b.Queue(s.sql.read[scan.kind], q.arguments(scan)...).Query(scan.collect)
	}
	var sequenceBehind bool
	b.Queue(s.sql.obstacles, s.subscriber, q.from.shard, s.destination).QueryRow(func(r pgx.Row) error {
		return r.Scan(&q.anyBlocked, &sequenceBehind)
	})
	if err := conn.SendBatch(ctx, b).Close(); err != nil {
		return err
	}
	if sequenceBehind {
		q.locked = false // the next sequence check reports it
	}
	q.reader.leased = make(map[int64]bool, len(leased))
	for _, lane := range leased {
		q.reader.leased[lane] = true
	}
	return nil
}

// arguments returns the parameters of the statements in scanSources.
func (q *shardQueue) arguments(s *scan) []any {
	return []any{q.from.shard, q.store.destination, max(q.from.seq, s.from.floor), s.from.skip, s.topics, s.limit}
}

// collect stores the rows of s.
func (s *scan) collect(rows pgx.Rows) (err error) {
	var e entry
	var bytes int64 // up to and including the last row
	s.entries, err = e.collect(rows, &bytes, &e.seq, &e.ctid)
	s.complete = len(s.entries) < s.limit && bytes < batchBytes
	return err
}

// lockID is shared with every release of the dispatcher, and must not change.
func (q *shardQueue) lockID() int32 {
	return int32(outboxrow.Lane(q.store.destination, ""))*shards + int32(q.from.shard)
}

// markBlocked marks the entries that must wait because an earlier event of their lane is being retried.
func (q *shardQueue) markBlocked(ctx context.Context, conn *pgxpool.Conn, entries []*entry) error {
	lanes := map[int64][]*entry{}
	for _, e := range entries {
		if e.state == pending && len(e.Key) > 0 {
			lanes[e.lane] = append(lanes[e.lane], e)
		}
	}
	if len(lanes) == 0 {
		return nil
	}
	rows, _ := conn.Query(ctx, q.store.sql.blocked, q.store.subscriber, slices.Collect(maps.Keys(lanes)))
	blocked, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	for _, lane := range blocked {
		for _, e := range lanes[lane] {
			e.blocked = true
		}
	}
	return err
}

// settle uses at most three statements, whatever the number of entries.
func (q *shardQueue) settle(b *pgx.Batch, entries []*entry, detached []*call) {
	q.setAside(b, entries)
	q.remove(b, entries)
	q.addLeases(b, detached)
}

// setAside copies the failed entries to failed_messages.
func (q *shardQueue) setAside(b *pgx.Batch, entries []*entry) {
	var (
		seqs, attempts []int64
		lanes          []*int64
		reasons, texts []string
		delays         []*float64
		firstWithID    []bool
	)
	seenIDs := map[string]bool{}
	for _, e := range entries {
		if e.state != failed {
			continue
		}
		seqs = append(seqs, e.seq)
		lanes = append(lanes, e.storedLane())
		reasons = append(reasons, string(e.failure.reason))
		texts = append(texts, e.failure.text)
		attempts = append(attempts, int64(e.failure.attempts))
		delays = append(delays, e.failure.delaySeconds)
		firstWithID = append(firstWithID, !seenIDs[e.ID])
		seenIDs[e.ID] = true
	}
	if len(seqs) > 0 {
		s := q.store
		b.Queue(s.sql.setAside, s.subscriber, q.from.shard, s.destination, seqs, lanes, reasons, texts, attempts, delays, firstWithID)
	}
}

// remove deletes the confirmed and failed entries from the outbox.
func (q *shardQueue) remove(b *pgx.Batch, entries []*entry) {
	rows := make([]string, 0, len(entries))
	last := int64(0)
	for _, e := range entries {
		if e.settled() {
			rows = append(rows, e.ctid)
			last = max(last, e.seq)
		}
	}
	if len(rows) == 0 {
		return
	}
	b.Queue(q.store.sql.remove, rows, last).Exec(func(tag pgconn.CommandTag) error {
		if q.store.features().rowSecurity && tag.RowsAffected() < int64(len(rows)) {
			return errDeleteFiltered
		}
		return nil
	})
}

// addLeases keeps other dispatchers from repeating the detached calls.
func (q *shardQueue) addLeases(b *pgx.Batch, detached []*call) {
	var callIDs, lanes []int64
	for _, c := range detached {
		for _, lane := range c.lanes() {
			callIDs = append(callIDs, c.id)
			lanes = append(lanes, lane)
		}
	}
	if len(callIDs) > 0 {
		b.Queue(q.store.sql.addLeases, q.from.shard, q.store.destination, q.store.owner, callIDs, lanes)
	}
}

func (q *shardQueue) lockScope(entries []*entry) lockScope {
	if slices.ContainsFunc(entries, func(e *entry) bool { return e.state == failed }) {
		return lockScope(q.from.shard)
	}
	return noLocks
}

func (q *shardQueue) relocate(b *pgx.Batch, callIDs []int64, entries []*entry) {
	s := q.store
	if q.lockScope(entries) != noLocks {
		b.Queue(s.sql.awaitLock, q.lockID()) // a batch must see each event in exactly one table
	}
	seqs := make([]int64, len(entries))
	ids := make([]string, len(entries))
	for i, e := range entries {
		seqs[i] = e.seq
		ids[i] = e.ID
	}
	b.Queue(s.sql.locate, q.from.shard, s.destination, seqs, ids, q.from.epoch).Query(func(rows pgx.Rows) error {
		ctids, err := pgx.CollectRows(rows, pgx.RowTo[string])
		for i, ctid := range ctids {
			entries[i].ctid = ctid
		}
		return err
	})
	b.Queue(s.sql.removeLeases, q.from.shard, s.destination, s.owner, callIDs)
}

// end updates the shard's reader after the batch, which has returned err.
func (q *shardQueue) end(err error) batchResult {
	result := batchResult{shard: q.from.shard, anyBlocked: q.anyBlocked, err: err}
	switch {
	case err != nil:
		*q.reader = shardReader{}
	case !q.locked:
		q.reader.abandon(q.plan)
		result.skipped = true
	default:
		q.reader.finish(q.plan, q.reread, q.from, q.features.canSkipTopics())
		unfinished := slices.DeleteFunc(q.reread, (*entry).settled)
		result.events = len(q.plan.selected.seqs) - len(unfinished)
		for _, s := range q.scans() {
			result.events += len(s.entries)
			result.sentNew = result.sentNew || slices.ContainsFunc(s.entries, func(e *entry) bool { return e.called })
		}
		result.hasMore = q.plan.main == nil || !q.plan.main.complete
	}
	// Detached calls retain q, and must not retain the whole batch.
	q.reread = nil
	q.plan = batchPlan{}
	return result
}

// awaitStandby returns the sorted sequence values of the rows that the scans will read, once the
// synchronous standbys have them. An event can be visible earlier, when a failover could still undo
// the change it describes. Only a commit can wait for a standby, so this is a separate transaction.
func (q *shardQueue) awaitStandby(ctx context.Context, conn *pgxpool.Conn) ([]int64, error) {
	var all []int64
	b := q.store.begin()
	for _, s := range q.scans() {
		b.Queue(q.store.sql.list[s.kind], q.arguments(s)...).QueryRow(func(r pgx.Row) error {
			var seqs []int64
			err := r.Scan(&seqs)
			all = append(all, seqs...)
			return err
		})
	}
	b.Queue(pgtx.ConfirmSQL)
	b.Queue("commit")
	if err := conn.SendBatch(ctx, b).Close(); err != nil {
		return nil, err
	}
	slices.Sort(all)
	return all, pgtx.CheckCommit(ctx, conn)
}

// keepReplicated ends s before the first entry that is missing from the sorted seqs. That entry may
// not be replicated yet, and later ones must not overtake it.
func (s *scan) keepReplicated(seqs []int64) {
	for i, e := range s.entries {
		if _, found := slices.BinarySearch(seqs, e.seq); !found {
			s.entries = s.entries[:i]
			s.complete = false
			return
		}
	}
}
