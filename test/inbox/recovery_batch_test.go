package inbox_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// A batch deletes its rows before it handles them. If it gives up a key because one row is missing, it must
// not commit the deletion of that key's other rows.
//
// Guarantee: I4.
func TestDiscardDuringRecoveryLosesNoOtherMessage(t *testing.T) {
	b := newRecoveryFixture(t, 100)
	b.cfg.Workers = 1
	b.store(30, 3)
	discardLast := sync.OnceFunc(func() {
		_, err := b.Pool.Exec(b.ctx, b.SQL("delete from %s.failed_messages where message_id = '29'"))
		assert.NoError(t, err)
	})
	b.check = func(*consumer.Message) error {
		discardLast()
		return nil
	}
	b.start()
	b.awaitNoneStored()
	require.Equal(t, 29, b.Int(t, "select count(*) from %s.ordered"))
}

// The commit of a batch is sent together with the start of the next one, which has later messages of the key.
//
// Guarantee: I5.
func TestFailedCommitDuringRecoveryKeepsOrder(t *testing.T) {
	b := newRecoveryFixture(t, 5)
	b.cfg.Workers = 1
	b.cfg.RetryLater = []time.Duration{time.Hour}
	b.onCommit("ordered", "if new.i = 12 then raise 'rejected'; end if")
	b.store(30, 1)
	b.start()
	require.Eventually(t, func() bool {
		return b.Int(t, "select attempts from %s.failed_messages where message_id = '12'") > 0
	}, waitTimeout, tick)
	// The poller finds this retry only when it has finished the messages that it had planned.
	b.setAside(failure(sample("30"), 0))
	require.Eventually(t, func() bool { return b.Int(t, "select count(*) from %s.ordered where i = 30") == 1 }, waitTimeout, tick)
	require.Equal(t, 12, b.Int(t, "select count(*) from %s.ordered where key = 'k0'"))
}

// The rollback brings the stored message back, so an effect that committed after it would be repeated.
//
// Guarantee: I2.
func TestHiddenRollbackDuringRecoveryCommitsNothing(t *testing.T) {
	b := newRecoveryFixture(t, 1)
	var rolledBack atomic.Bool
	b.cfg.Handler = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		if m.ID == "9" && rolledBack.CompareAndSwap(false, true) {
			if _, err := tx.Exec(ctx, "select 1; rollback; begin"); err != nil {
				return err
			}
		}
		return b.record(ctx, tx, []*consumer.Message{m})
	})
	b.store(10, 1)
	b.start()
	b.awaitNoneStored()
	b.requireEffects(10)
}

// A large message cannot be stored in the transaction of its batch, and needs one of its own.
//
// Guarantee: I4.
func TestLargeMessageIsStoredBehindItsKey(t *testing.T) {
	b := newRecoveryFixture(t, 10)
	b.cfg.MaxBodyBytes = 4 << 20
	b.store(1, 1)
	b.MustExec(t, "update %s.failed_messages set next_attempt_at = null")
	b.start()
	b.publish(&consumer.Message{ID: "1", Key: []byte("k0"), Body: make([]byte, 2<<20)})
	require.Equal(t, "behind", b.reason("1"))
}

// Guarantee: I5.
func TestFailureInABatchBlocksTheRestOfItsKey(t *testing.T) {
	b := newRecoveryFixture(t, 10)
	b.cfg.Workers = 1
	b.check = func(m *consumer.Message) error {
		if m.ID == "1" {
			return consumer.Permanent(errHandler)
		}
		return nil
	}
	b.send(0, 3, 1)
	b.start()
	b.publish()
	require.Equal(t, "behind", b.reason("2"))
	b.requireInOrder(1)
}

// Guarantee: I4.
func TestPermanentFailureInABatchOfRetriesStaysStored(t *testing.T) {
	b := newRecoveryFixture(t, 100)
	b.cfg.Workers = 1
	b.check = func(m *consumer.Message) error {
		if m.ID == "19" {
			return consumer.Permanent(errHandler)
		}
		return nil
	}
	b.store(20, 1)
	b.start()
	b.requireInOrder(19)
	b.requireAside(1)
}

func (b *recoveryFixture) awaitNoneStored() {
	b.t.Helper()
	require.Eventually(b.t, func() bool { return b.Int(b.t, "select count(*) from %s.failed_messages") == 0 }, waitTimeout, tick)
}
