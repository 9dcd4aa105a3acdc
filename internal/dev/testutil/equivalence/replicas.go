package equivalence

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// This file lets two replicas drain the retries, in an order that shrinks a batch to one message.
//
// The first replica lists all stored payments, and begins with heldPayment. Its handler waits while the second replica drains the
// other accounts in batches. The first then tries to take the rest of its list as one batch, and gets only lonePayment.
var (
	heldPayment = Payment{Account: 1, Number: 3}
	lonePayment = Payment{Account: 1, Number: 4}
)

// loneFailures returns how many attempts of lonePayment have counted as failures. A payment whose retries are used up
// would be set aside by the first of them.
func (r result) loneFailures() int {
	if len(r.loneAttempts) == 0 {
		return 0
	}
	return slices.Max(r.loneAttempts) - slices.Min(r.loneAttempts)
}

// othersUnsettledSQL is unsettledSQL for the keys other than that of heldPayment.
const othersUnsettledSQL = `select count(*) from (
	select distinct on (message_key) next_attempt_at, reason from %s.failed_messages where message_key <> $1 order by message_key, sequence) head
	where next_attempt_at is not null or reason = 'behind'`

// drainWithTwoReplicas retries the stored payments with first and a second replica. It leaves first running.
func (tr *trial) drainWithTwoReplicas(t *testing.T, first *ackafter.App) (stop func()) {
	var held atomic.Bool
	proceed := make(chan struct{})
	release := sync.OnceFunc(func() { close(proceed) })
	defer release()
	holdFeesAgain := sync.OnceFunc(tr.holdFees)
	tr.beforeHandle = func(ctx context.Context, p Payment) {
		switch p {
		case heldPayment:
			held.Store(true)
			select {
			case <-proceed:
			case <-ctx.Done():
			}
		case lonePayment:
			holdFeesAgain()
		}
	}
	second := tr.open(t)
	defer second.Close()
	tr.consume(first, memory.New())
	tr.consume(second, memory.New())
	tr.outside.App = first
	tr.db.MustExec(t, retryStoredSQL)

	stop = start(t, first)
	t.Cleanup(stop)
	poll.Until(t, "the first replica waits, or a failure blocks its payment", func() bool {
		return held.Load() || tr.db.Int(t, unsettledSQL, payments) == 0
	})
	stopSecond := start(t, second)
	defer stopSecond()
	poll.Equal(t, "the other accounts are settled", 0, func() int { return tr.db.Int(t, othersUnsettledSQL, heldPayment.key()) })
	stopSecond()
	release()
	tr.awaitSettled(t)
	return stop
}
