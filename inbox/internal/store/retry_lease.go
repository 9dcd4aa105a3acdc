package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/maphash"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// This file retries one message that is not part of a backlog, or that may have killed a worker. If the process died in
// the retry's transaction, the rollback would erase every trace, and the message could kill workers for ever. So a first
// transaction commits a lease, which postpones the row, and counts as a crash unless the retry ends it. A second one locks
// the row and its key, and runs the handler after a savepoint, so that a failure can be stored while the row is still locked.

// The columns of lockSQL that follow messageColumns.
const (
	crashesColumn    = iota // the earlier leases that were never ended
	notFirstColumn          // whether an earlier row has the same key
	xidColumn               // the transaction's ID
	passedHeadColumn        // the ID of the early message that this one may pass, or null
	dueInColumn             // consumer.Failure.DueIn, in microseconds
)

// lease makes b the session's batch, unless its message is no longer available. Until the commit in
// lock, a rollback undoes the lease.
func (s *retrySession) lease(ctx context.Context, b *retryBatch) error {
	ctx, cancel := context.WithTimeout(ctx, s.in.transferTimeout(b.size))
	defer cancel()
	id := b.ids[0]
	var leased bool
	err := s.withShortLockTimeout(ctx, func() error {
		tag, err := s.conn.Pooled.Exec(ctx, s.expand(leaseSQL), s.subscriber, id, s.pausedTopics(), s.in.cfg.ClaimTimeout, b.ahead != notAhead)
		leased = tag.RowsAffected() > 0
		return err
	})
	if leased && b.ahead == afterSuccess {
		s.plan.ahead.use()
	}
	if err == nil && leased {
		err = s.lock(ctx, b, "commit; "+beginSQL)
		if err != nil { // the unused lease must not count as a crash
			s.state.pendingReleases.Store(id, nil)
		}
	}
	if err == nil && len(b.loaded) > 0 { // otherwise another worker has it, or an operator has discarded it
		s.batch = b
		return nil
	}
	s.plan.release(b.chains...)
	if err != nil {
		s.plan.recordStillDue(id)
		return fmt.Errorf("message %.100q: %w", id, err)
	}
	s.rollback(ctx)
	s.plan.skipAhead()
	return nil
}

// lock sends begin, and locks the message and its key in the transaction that it begins. begin may first commit the lease.
// Because the ID is known before that commit, the lease can be released even if the response is lost.
func (s *retrySession) lock(ctx context.Context, b *retryBatch, begin string) error {
	if _, err := s.conn.Pooled.Exec(ctx, s.expand(begin+"; "+setTimeoutsSQL)); err != nil {
		return err
	}
	var key []byte
	p := pipeline.New()
	p.Add(useIndexesSQL) // until removeLeased
	p.Add(s.expand(lockSQL), s.subscriber, b.ids[0]).OnRow = func(values [][]byte) {
		f, more, err := s.scanMessage(values)
		key = f.Message.Key
		f.Crashes = intOf(more[crashesColumn])
		dueIn, _ := strconv.ParseInt(string(more[dueInColumn]), 10, 64) // the server has formatted it
		f.DueIn = time.Duration(dueIn) * time.Microsecond
		b.passed = string(more[passedHeadColumn])
		f.Behind = isTrue(more[notFirstColumn]) && len(key) > 0 && b.passed == "" // an empty key is unordered, like a null one
		b.xid = string(more[xidColumn])
		b.version = versionOf(values, f)
		b.load(f, err)
	}
	if err := errors.Join(s.send(ctx, p), b.err); err != nil {
		return err
	}
	p = pipeline.New()
	if s.layout.Citus {
		layout.AddLockTimeout(p, s.in.cfg.LockTimeout)
	}
	if len(key) > 0 {
		p.Add(s.expand(awaitExclusiveSQL), s.subscriber, key)
	}
	p.Add("savepoint " + s.newSavepoint()).Unprepared = true
	return s.send(ctx, p)
}

// versionOf identifies the columns of lockSQL that precede the message's age, and its lease. It changes with an edit,
// and with another worker's attempt.
func versionOf(values [][]byte, f consumer.Failure) uint64 {
	const ageColumn = 12
	var hash maphash.Hash
	hash.SetSeed(versionSeed)
	for _, v := range values[:ageColumn] {
		maphash.WriteComparable(&hash, len(v))
		_, _ = hash.Write(v) // a hash never fails to write
	}
	maphash.WriteComparable(&hash, f.Crashes)
	return hash.Sum64()
}

var versionSeed = maphash.MakeSeed()

// newSavepoint returns a random name, so that a handler cannot shadow it.
func (s *retrySession) newSavepoint() string {
	s.savepoint = "ackafter_" + rand.Text()
	return s.savepoint
}

// removeLeased deletes m before its handler runs; see addTake. If m has a position record, it returns
// the verdict that a claim of that record would have. The statements of more follow the removal.
func (s *retrySession) removeLeased(ctx context.Context, b *retryBatch, m, position *consumer.Message, more ...addFunc) (consumer.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, s.in.transferTimeout(txguard.MessageSize(m)))
	defer cancel()
	var removed bool
	p := pipeline.New()
	p.Add(s.expand(removeSQL), s.subscriber, m.ID).OnTag = func(tag pgconn.CommandTag) { removed = tag.RowsAffected() == 1 }
	if b.passed != "" { // this commits only with the handler's work
		p.Add(s.expand(wakeEarlySQL), s.subscriber, b.passed).Unprepared = true
	}
	s.addRenewal(p, m.ID)
	p.Add(resetIndexesSQL)
	s.addStepLookup(p, b)
	for _, add := range more {
		add(p)
	}
	err := s.send(ctx, p)
	if err == nil && !removed {
		return 0, errNotRemoved
	}
	if err != nil || position == nil {
		return 0, s.classifyStoreError(ctx, err)
	}
	c := newClaim([]*consumer.Message{position})
	p = pipeline.New()
	s.addLookup(p, c, c.ids)
	if err := s.send(ctx, p); err != nil || !c.found[0] {
		return consumer.Processed, s.classifyClaimError(ctx, err)
	}
	return c.verdicts()[0], nil
}

// flushReleases releases the leases that could not be released earlier, as during an outage. Those on
// rows that another worker has locked stay pending.
func (s *retrySession) flushReleases(ctx context.Context) (err error) {
	for id := range s.state.pendingReleases.Range {
		if _, mine := s.state.pendingReleases.LoadAndDelete(id); !mine {
			continue
		}
		var left bool
		err = s.inShortTransaction(ctx, func() error {
			tag, err := s.conn.Pooled.Exec(ctx, s.expand(releaseUnlockedSQL), s.subscriber, id)
			if err == nil && tag.RowsAffected() == 0 {
				err = s.conn.Pooled.QueryRow(ctx, s.expand(isLeasedSQL), s.subscriber, id).Scan(&left)
			}
			return err
		})
		if left || (err != nil && !s.isRejection(err)) { // a rejected release would always fail
			s.state.pendingReleases.Store(id, nil)
		}
		if err != nil {
			break
		}
	}
	return err
}
