package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/util/backoff"
)

const (
	// promptRetries is how many unsent retries of a batch are postponed only briefly, to serve as probes.
	promptRetries = 16
	// maxPostponement limits how long the others are postponed while their target is paused.
	maxPostponement = 10 * time.Minute
)

// retryQueue holds the failed events that are due. Their rows are locked until the batch ends, so an
// operator's discard waits for the outcome unless the call is detached.
type retryQueue struct {
	store   *store
	targets *targets
	lease   time.Duration // how long a detached call postpones its lane

	// backlog belongs to the retry poller's goroutine. Only entries that got no call use it, and a
	// detached call has none.
	backlog *retryBacklog
}

func (q *retryQueue) take(ctx context.Context, conn *pgxpool.Conn) ([]*entry, error) {
	s := q.store
	if !s.features().canSkipTopics() {
		clear(q.backlog.waiting)
	}
	if err := q.seek(ctx, conn); err != nil {
		return nil, err
	}
	var now time.Time
	var others, waiting []*entry
	b := s.begin()
	b.Queue("select now()").QueryRow(func(r pgx.Row) error { return r.Scan(&now) })
	read := q.backlog.planRead()
	limit := q.backlog.batchSize
	if len(read.topics) > 0 {
		b.Queue(s.sql.dueOfTopics, s.subscriber, (limit+1)/2, read.topics, read.limits, read.after).Query(collectRetries(&waiting))
		limit = max(limit/2, 1)
	}
	b.Queue(s.sql.dueOfOthers, s.subscriber, limit, q.backlog.topics(), q.backlog.othersFrom).Query(collectRetries(&others))
	if err := conn.SendBatch(ctx, b).Close(); err != nil {
		return nil, err
	}
	q.backlog.finishOthers(others, now)
	q.backlog.finishRead(read, waiting)
	return slices.Concat(others, waiting), nil
}

// seek finds the time from which the retries of the topics that are not waiting must be read.
func (q *retryQueue) seek(ctx context.Context, conn *pgxpool.Conn) error {
	backlog := q.backlog
	began := time.Now()
	if len(backlog.waiting) == 0 {
		backlog.othersFrom = time.Time{}
		return nil
	}
	if began.Before(backlog.nextSeek) {
		return nil
	}
	var b pgx.Batch
	b.Queue(plannerSQL)
	b.Queue(q.store.sql.firstDue, q.store.subscriber, backlog.topics()).QueryRow(func(r pgx.Row) error {
		return r.Scan(&backlog.othersFrom)
	})
	err := conn.SendBatch(ctx, &b).Close()
	backlog.nextSeek = began.Add(max(minSeekInterval, 20*time.Since(began)))
	return err
}

func collectRetries(entries *[]*entry) func(pgx.Rows) error {
	return func(rows pgx.Rows) (err error) {
		var e entry
		*entries, err = e.collect(rows, &e.ctid, &e.due, &e.failedID, &e.attempts)
		return err
	}
}

// settle reschedules the first remaining event of each lane. The lane's later events wait behind it,
// and change only if they have failed too.
func (q *retryQueue) settle(b *pgx.Batch, entries []*entry, _ []*call) {
	sql := &q.store.sql
	hasHead := map[int64]bool{}
	for _, e := range entries {
		switch {
		case e.state == confirmed:
			b.Queue(sql.removeFailed, q.store.subscriber, e.ctid)
			continue
		case e.state == failed:
			b.Queue(sql.fail, e.ctid, string(e.failure.reason), e.failure.text, e.failure.attempts, e.failure.delaySeconds)
		case hasHead[e.lane]:
		case e.state == inFlight:
			b.Queue(sql.postpone, e.ctid, q.lease.Seconds())
		case e.called: // it goes to the back, so that the next probe has another event
			b.Queue(sql.postpone, e.ctid, q.postponement(e, 0).Seconds())
		default:
			q.settleUnsent(b, e, len(hasHead))
		}
		hasHead[e.lane] = true
	}
}

// settleUnsent handles a retry that got no call, after n other lanes of its batch have remained.
func (q *retryQueue) settleUnsent(b *pgx.Batch, e *entry, n int) {
	if q.store.features().canSkipTopics() {
		q.backlog.markWaiting(e)
		if q.backlog.mayStayDue(e) {
			return
		}
	}
	e.postponed = true
	b.Queue(q.store.sql.postpone, e.ctid, q.postponement(e, n).Seconds())
}

// postponement spreads a large backlog. It grows with the pause of the target, so that the number of
// writes per retry grows only slowly with the length of an outage.
func (q *retryQueue) postponement(e *entry, n int) time.Duration {
	longest := 5*minPause + time.Duration(n)*5*time.Millisecond
	if n >= promptRetries {
		longest += min(q.targets.pausedFor(e.target.Name)/2, maxPostponement)
	}
	return backoff.Between(minPause, longest)
}

func (*retryQueue) lockScope([]*entry) lockScope { return retryLocks }

func (q *retryQueue) relocate(b *pgx.Batch, _ []int64, entries []*entry) {
	for _, e := range entries {
		b.Queue(q.store.sql.locateFailed, q.store.subscriber, e.failedID, e.attempts, e.Body).
			QueryRow(func(r pgx.Row) error { return r.Scan(&e.ctid) })
	}
}
