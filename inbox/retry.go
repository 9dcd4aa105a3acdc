package inbox

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/postgres/txguard"
	"github.com/ackafter/ackafter/internal/recovery"
)

// retrySession runs one delayed retry of a message from failed_messages.
type retrySession struct {
	*session
	// savepoint undoes the handler's work while the message stays locked. Its name is random, so that
	// a handler cannot shadow it.
	savepoint   string
	xid         string // the transaction that locked the message
	reservedKey string // see dueList.reserve
	outOfTurn   bool   // the message was chosen because a later one with its key is overdue
	// lockLost is set if that transaction ended early, so another worker may have finished the message.
	lockLost       bool
	endedByHandler bool // the handler's SQL ended it, and may have committed the removal
}

// RetryDue implements [consumer.FailureInbox]. It retries one message, or returns nil if none is due.
func (in *Inbox) RetryDue(ctx context.Context, subscriber string,
	apply func(ctx context.Context, tx pgx.Tx, f consumer.Failure) error,
	failed func(f *consumer.Failure, err error, remove func() error) consumer.Disposition) (*consumer.Failure, error) {
	if s := in.drain(ctx, subscriber, recovery.DrainOf[consumer.Failure](ctx)); s != nil {
		return s.retry(ctx, apply, failed)
	}
	s := &retrySession{session: in.newSession(subscriber)}
	s.runsHandlers = true
	defer s.Close(ctx)
	defer func() { s.state.due.release(s.reservedKey) }()
	f, err := s.take(ctx)
	if err != nil || f == nil {
		return nil, err
	}
	if err = s.remove(ctx, f); err == nil {
		err = s.run(ctx, f, apply)
	}
	d := consumer.Removed
	if err != nil {
		d = s.askRunner(ctx, f, err, failed)
		if d == consumer.Undone && s.outOfTurn {
			s.state.due.deferKey(s.reservedKey)
		}
		if stored := s.store(ctx, f, d); stored != nil {
			in.pendingReleases.add(lease{subscriber, f.Message.ID})
			return f, stored
		}
		_ = s.checkLeakedSettings(ctx, err) // discards the connection if its settings caused err
	}
	if err == nil {
		s.state.plan.successes.Add(1)
	}
	if d != consumer.Removed {
		return f, err
	}
	hasSuccessor := s.unblockNext(ctx, f.Message.Key)
	if hasSuccessor && err == nil {
		s.state.plan.expectBacklog()
	}
	return f, err
}

// askRunner returns the disposition of a message whose attempt ended with err.
func (s *retrySession) askRunner(ctx context.Context, f *consumer.Failure, err error, failed failedFunc) consumer.Disposition {
	s.endedByHandler = errors.Is(err, ErrTransactionEnded)
	removed := errNotRemoved
	d := failed(f, err, func() error {
		removed = s.deleteMessage(ctx, f)
		return removed
	})
	if d == consumer.Removed && removed != nil {
		return consumer.Undone
	}
	return d
}

// take leases a due message and locks it in a new transaction. It returns nil if none is due.
func (s *retrySession) take(ctx context.Context) (*consumer.Failure, error) {
	id, size, err := s.acquireLease(ctx)
	if id == "" || err != nil {
		return nil, err
	}
	f, err := s.lock(ctx, id, size)
	if errors.Is(err, pgx.ErrNoRows) { // an operator has just discarded it
		return nil, nil
	}
	if err != nil { // the unused lease must not count as a crash
		s.in.pendingReleases.add(lease{s.subscriber, id})
		return nil, s.classifyStoreError(ctx, fmt.Errorf("message %.100q: %w", id, err))
	}
	return f, nil
}

// lock commits the lease and begins a transaction that locks the message and its key. Because the ID
// is known before that commit, the lease can be released even if the response is lost.
func (s *retrySession) lock(ctx context.Context, id string, size int) (f *consumer.Failure, err error) {
	ctx, cancel := s.timer.Context(ctx, s.in.transferTimeout(size))
	defer cancel()
	_, err = s.conn.Pooled.Exec(ctx, s.in.sql.commit+"; "+s.in.sql.begin+"; "+s.in.failed.setLockTimeout)
	if err == nil {
		// This mode reads binary results. Text would depend on bytea_output and DateStyle.
		f, s.xid, err = scanFailure(s.conn.Pooled.QueryRow(ctx, s.in.failed.lock, pgx.QueryExecModeDescribeExec, s.subscriber, id))
	}
	if err != nil {
		return nil, err
	}
	p := pipeline.New()
	if s.in.cfg.IdleTimeout > 0 {
		p.Add("select " + setTimeoutsSQL(s.in.cfg, s.in.cfg.LockTimeout))
	}
	if s.layout.Citus {
		layout.AddLockTimeout(p, s.in.cfg.LockTimeout)
	}
	if len(f.Message.Key) > 0 {
		p.Add(s.in.order.awaitExclusive, s.subscriber, f.Message.Key)
	}
	s.savepoint = "ackafter_" + rand.Text()
	p.Add("savepoint " + s.savepoint).Unprepared = true
	return f, s.send(ctx, p)
}

func scanFailure(row pgx.Row) (*consumer.Failure, string, error) {
	var (
		m            consumer.Message
		f            = consumer.Failure{Message: &m}
		keys, values [][]byte
		at           *time.Time
		xid          string
	)
	err := row.Scan(&m.ID, &f.Reason, &f.Error, &f.Attempts, &m.Type, &m.Topic, &m.Key, &m.Body,
		&keys, &values, &at, &m.Position, &f.Crashes, &f.Behind, &f.Age, &xid, &f.Properties)
	if err != nil {
		return nil, "", err
	}
	for i := range keys {
		m.Headers = append(m.Headers, consumer.Header{Key: string(keys[i]), Value: values[i]})
	}
	if at != nil {
		m.Time = *at
	}
	m.Attempt = f.Attempts + 1
	f.Behind = f.Behind && len(m.Key) > 0 // an empty key is unordered, like a null one
	return &f, xid, nil
}

// remove deletes the message before the handler runs, so that a COMMIT hidden in the handler's SQL
// cannot cause it to be handled again.
func (s *retrySession) remove(ctx context.Context, f *consumer.Failure) error {
	ctx, cancel := s.timer.Context(ctx, s.in.transferTimeout(txguard.MessageSize(f.Message)))
	defer cancel()
	tag, err := s.conn.Pooled.Exec(ctx, s.in.failed.remove, s.subscriber, f.Message.ID)
	if err == nil && tag.RowsAffected() != 1 {
		return errNotRemoved
	}
	return s.classifyStoreError(ctx, err)
}

// run calls the handler and commits its changes together with the removal of the message.
func (s *retrySession) run(ctx context.Context, f *consumer.Failure, apply func(context.Context, pgx.Tx, consumer.Failure) error) error {
	position := positionRecord(f.Message)
	attempt := txguard.Attempt{Subscriber: s.subscriber, Messages: []*consumer.Message{f.Message}, Reclaim: reclaimFailed, InSavepoint: true}
	var err error
	if position != nil {
		attempt.ByPosition, err = s.lookUpPosition(ctx, position)
		if err != nil {
			return err
		}
	}
	done, err := s.conn.Run(s.handlerContext(ctx), attempt, func(ctx context.Context, tx pgx.Tx, _ []*consumer.Message) error {
		err := apply(ctx, tx, *f)
		if txguard.AttemptOf(tx).Messages[0] != f.Message {
			position = nil // Claim has recorded the real ID
		}
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := s.timer.Context(context.WithoutCancel(ctx), s.in.cfg.CommitTimeout)
	defer cancel()
	p := pipeline.New()
	s.addResetEncoding(p)
	p.Add(s.in.failed.assertSameTx, s.xid)
	if position != nil && attempt.ByPosition == consumer.Processed {
		s.state.hasPositions.Store(true)
		s.addPositionRecord(p, position.ID, position.Hash)
	}
	if s.in.cfg.Timeline {
		s.addTimeline(p, attempt.Messages, nil)
	}
	s.addStepUses(p, done.StepUses)
	s.addLayoutGuard(p)
	return s.sendCommit(ctx, p)
}

// lookUpPosition returns the verdict that a claim of the position record would have.
func (s *retrySession) lookUpPosition(ctx context.Context, record *consumer.Message) (consumer.Verdict, error) {
	ctx, cancel := s.timer.Context(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	c := newClaim([]*consumer.Message{record})
	p := pipeline.New()
	s.addLookup(p, c, c.ids)
	if err := s.send(ctx, p); err != nil || !c.found[0] {
		return consumer.Processed, s.classifyClaimError(ctx, err)
	}
	return c.verdicts()[0], nil
}

var errNotRemoved = errors.New("inbox: nothing was removed from failed_messages, so that the message would be processed once more: " +
	"is there a trigger or a policy?")

// reclaimFailed is txguard.Attempt.Reclaim for a delayed retry, whose claim is the lock on its row in
// failed_messages. A successful retry deletes that row.
func reclaimFailed(ctx context.Context, tx pgx.Tx, schema string, a txguard.Attempt) (bool, error) {
	ids := make([]string, len(a.Messages))
	for i, m := range a.Messages {
		ids[i] = m.ID
	}
	tag, err := tx.Exec(ctx, `select from `+pgx.Identifier{schema, "failed_messages"}.Sanitize()+`
where subscriber_id = $1::text and message_id = any ($2::text[]) order by message_id for update`, pgx.QueryExecModeDescribeExec, a.Subscriber, ids)
	return tag.RowsAffected() == int64(len(ids)), err
}
