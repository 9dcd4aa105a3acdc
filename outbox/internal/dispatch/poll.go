package dispatch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/util/sharedpoll"
)

type pollMode int

const (
	// quickPoll only reads.
	quickPoll pollMode = iota
	// fullPoll is a transaction, which also verifies that the dispatcher could delete events.
	fullPoll
	// pollWithWriters is a fullPoll that also queries pg_locks, so that the watermark can advance.
	pollWithWriters
)

type pollRequest struct {
	mode       pollMode
	unreadFrom []int64 // for each shard, the lowest sequence value of pendingWork.unread
	held       []int64 // sequence values that pendingWork.unread leaves out
	shared     bool    // a quickPoll may share its round trip with other dispatchers
}

// pendingWork is what a poll has found.
type pendingWork struct {
	oldest []int64 // the lowest sequence value of each shard, or emptyShard
	unread []int64 // the same, from pollRequest.unreadFrom
	leased []int16 // the shards whose events other dispatchers have all taken

	retriesDue   bool
	anyBehind    bool // events in failed_messages wait for an earlier event of their lane
	scheduledDue bool
	suspicious   bool // the session is read-only or the sequence is cached, which a full poll examines
}

// poll looks for work, advances w, and updates the store's features.
func (s *store) poll(ctx context.Context, w *lowWatermark, request pollRequest) (pendingWork, error) {
	from, scanned := w.scanFrom()
	args := []any{s.destination, s.subscriber, from[:], request.unreadFrom, s.owner, request.held}

	var work pendingWork
	var result pollResult
	var standbys bool
	var f features
	// The order of these columns is that of pollSQL.
	columns := []any{
		&result.epoch, &result.lastAllocated, &standbys, &f.rowSecurity, &f.topicIndexes,
		&work.suspicious, &work.oldest, &work.unread, &work.retriesDue, &work.anyBehind, &work.scheduledDue, &work.leased,
	}
	add := func(b *pgx.Batch) {
		b.Queue(s.sql.poll, args...).QueryRow(func(r pgx.Row) error { return r.Scan(columns...) })
	}
	send := func(adds ...addFunc) error { return s.queryIndexed(ctx, adds) }
	var err error
	switch {
	case request.mode == quickPoll && request.shared:
		err = sendShared(ctx, s.pool, add, send)
	case request.mode == quickPoll:
		err = send(add)
	default:
		err = s.transact(ctx, func(b *pgx.Batch) {
			if request.mode == pollWithWriters { // the watermark needs these in this order, each with a new snapshot
				b.Queue(s.sql.lastAllocated).QueryRow(func(r pgx.Row) error { return r.Scan(&result.epoch, &result.lastAllocated) })
				b.Queue(s.sql.writers).QueryRow(func(r pgx.Row) error { return r.Scan(&result.writers) })
				columns[1] = nil // keeps the earlier lastAllocated
			}
			add(b)
		})
	}
	if err != nil {
		*w = lowWatermark{}
		s.available.Store(nil)
		return pendingWork{}, fmt.Errorf("poll for events: %w", err)
	}
	scanned()
	s.available.Store(&f)
	result.oldest = work.oldest
	w.advance(result)
	w.standbys = standbys
	return work, nil
}

// addFunc queues the statements of a poll. Their callbacks may run in another goroutine, and more than once.
type addFunc func(*pgx.Batch)

// sendShared runs the statements of add, which must only read, together with those of the other dispatchers that poll pool now.
func sendShared(ctx context.Context, pool *pgxpool.Pool, add addFunc, send func(...addFunc) error) error {
	sendAll := func(adds []addFunc) ([]struct{}, error) { return make([]struct{}, len(adds)), send(adds...) }
	_, withOthers, err := sharedpoll.Send(context.WithoutCancel(ctx), pool, add, sendAll) // the callbacks must have ended
	_, isRejected := errors.AsType[*pgconn.PgError](err)
	mayBeAnothers := isRejected || errors.Is(err, context.Canceled)
	if mayBeAnothers && withOthers {
		return send(add)
	}
	return err
}

// queryIndexed runs the statements of adds after plannerSQL. The server can then keep their plan, which costs
// several times as much as a poll itself.
func (s *store) queryIndexed(ctx context.Context, adds []addFunc) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	err := pgtx.WithConn(ctx, s.pool, func(conn *pgxpool.Conn) error {
		var b pgx.Batch // one implicit transaction, with which the settings end
		b.Queue(plannerSQL)
		for _, add := range adds {
			add(&b)
		}
		return conn.SendBatch(ctx, &b).Close()
	})
	return pgrole.WithRemedy(err, s.schema, pgrole.DispatcherGrants)
}
