package inbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/postgres/txguard"
)

// store commits the runner's disposition of a message after a failed retry.
func (s *retrySession) store(ctx context.Context, f *consumer.Failure, d consumer.Disposition) error {
	ctx, cancel := s.timer.Context(context.WithoutCancel(ctx), s.in.transferTimeout(txguard.MessageSize(f.Message)))
	defer cancel()
	if d == consumer.Removed {
		return s.classifyStoreError(ctx, s.sendCommit(ctx, pipeline.New()))
	}
	if err := s.rollbackHandler(ctx); err != nil {
		return err
	}
	if d == consumer.Stored {
		return s.storeFailure(ctx, f)
	}
	_, err := s.conn.Pooled.Exec(ctx, s.in.failed.release, s.subscriber, f.Message.ID)
	if err == nil {
		_, err = s.conn.Pooled.Exec(ctx, s.in.sql.commit)
	}
	return s.classifyStoreError(ctx, err)
}

func (s *retrySession) storeFailure(ctx context.Context, f *consumer.Failure) error {
	tag, err := s.conn.Pooled.Exec(ctx, s.in.failed.update, s.subscriber, f.Message.ID,
		string(f.Reason), pgtext.Sanitize(f.Error), f.Attempts, retryIn(*f))
	if err != nil {
		return s.classifyStoreError(ctx, err)
	}
	if tag.RowsAffected() == 0 && s.lockLost {
		return errFinished // so that the message is not reported as set aside
	}
	if err := s.recordFailedRetry(ctx, *f); err != nil {
		return s.classifyStoreError(ctx, err)
	}
	_, err = s.conn.Pooled.Exec(ctx, s.in.sql.commit)
	if err != nil && s.pg().IsClosed() && s.wasStored(ctx, f) {
		return nil
	}
	return s.classifyStoreError(ctx, err)
}

var errFinished = fmt.Errorf("inbox: %w: another worker has finished the message", consumer.ErrContention)

// wasStored checks on a new connection whether a commit without a response stored f. A message with
// no retries left is not loaded again, so this is the only chance to report it.
func (s *retrySession) wasStored(ctx context.Context, f *consumer.Failure) (stored bool) {
	s.conn.Release()
	err := s.connect(ctx)
	if err == nil {
		err = s.conn.Pooled.QueryRow(ctx, s.in.failed.isStored, s.subscriber, f.Message.ID, f.Attempts).Scan(&stored)
	}
	if err != nil || !stored {
		s.conn.Discard(ctx) // the next attempt starts on a new connection
		return false
	}
	return true
}

// rollbackHandler undoes the handler's work and leaves a transaction open. If possible that is the
// original one, which holds the lock on the message.
func (s *retrySession) rollbackHandler(ctx context.Context) error {
	if s.conn.Held() && !s.pg().IsClosed() && s.pg().TxStatus() != 'I' {
		if _, err := s.conn.Pooled.Exec(ctx, "rollback to savepoint "+s.savepoint); err != nil {
			s.rollback(ctx)
		}
	}
	if !s.conn.Held() || s.pg().IsClosed() {
		s.conn.Release()
		if err := s.connect(ctx); err != nil {
			return err
		}
	}
	if s.pg().TxStatus() != 'I' {
		return nil
	}
	s.lockLost = !s.endedByHandler
	_, err := s.conn.Pooled.Exec(ctx, s.in.sql.begin+"; "+s.in.failed.setLockTimeout+"; savepoint "+s.savepoint)
	return s.classifyClaimError(ctx, err)
}

// deleteMessage deletes a future dead letter and its deduplication record, and does not commit.
// If the dead letter is sent back before the commit, its claim waits instead of finding a duplicate.
func (s *retrySession) deleteMessage(ctx context.Context, f *consumer.Failure) error {
	ctx, cancel := s.timer.Context(context.WithoutCancel(ctx), s.in.transferTimeout(txguard.MessageSize(f.Message)))
	defer cancel()
	err := s.rollbackHandler(ctx)
	if err == nil {
		err = s.deleteRows(ctx, f)
	}
	if err == nil && s.in.cfg.Timeline {
		err = s.in.insertDeadLetter(ctx, s.conn.Pooled, s.subscriber, *f)
	}
	var pgErr *pgconn.PgError
	switch {
	case !errors.As(err, &pgErr) || pgerr.IsUndefinedOrDenied(pgErr): // affects all messages, so it is no rejection
		return err
	case s.isRejection(err): // by a foreign key or trigger; keep the connection, which holds the lock
		return fmt.Errorf("inbox: delete from failed_messages and processed_messages: %w: %w", consumer.ErrRefused, err)
	}
	return s.classifyClaimError(ctx, err)
}

// deleteRows verifies that both rows are gone and that no deferred constraint will reject the commit.
// Otherwise the dead letter would be published on every retry.
func (s *retrySession) deleteRows(ctx context.Context, f *consumer.Failure) error {
	var record pgconn.CommandTag
	var left bool
	message, err := s.conn.Pooled.Exec(ctx, s.in.failed.remove, s.subscriber, f.Message.ID)
	if err == nil && message.RowsAffected() > 0 { // a separate statement, because the table may be distributed
		record, err = s.conn.Pooled.Exec(ctx, s.in.failed.removeRecord, s.subscriber, f.Message.ID)
	}
	messages := message.RowsAffected()
	records := record.RowsAffected()
	if err == nil {
		err = s.conn.Pooled.QueryRow(ctx, s.in.failed.isLeased, s.subscriber, f.Message.ID).Scan(&left)
	}
	if err == nil && (left || messages != records) {
		return fmt.Errorf("%w: %w", consumer.ErrRefused, errNotDeleted)
	}
	if err == nil && messages == 0 && s.lockLost {
		return errFinished
	}
	if err == nil {
		_, err = s.conn.Pooled.Exec(ctx, "set constraints all immediate; "+extendTimeoutsSQL)
	}
	return err
}

// extendTimeoutsSQL keeps the idle transaction alive while a dead letter is published, which can take
// longer than a handler may. transaction_timeout requires PostgreSQL 17.
const extendTimeoutsSQL = `set local idle_in_transaction_session_timeout = '5min';
select pg_catalog.set_config('transaction_timeout', '0', true) where pg_catalog.current_setting('transaction_timeout', true) is not null`

var errNotDeleted = errors.New("inbox: a row of failed_messages or processed_messages was not deleted, so that its dead letter would be published " +
	"repeatedly, or be skipped when it is sent again: check for a trigger or a policy")
