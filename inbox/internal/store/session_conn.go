package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// connect acquires a connection unless the session holds one.
func (s *session) connect(ctx context.Context) error {
	if s.conn.Held() {
		return nil
	}
	var err error
	if s.runsHandlers {
		s.conn.Pooled, s.conn.Slot, err = s.in.budget.Acquire(ctx, pgtx.Part{Name: s.subscriber})
	} else {
		s.conn.Pooled, err = pgtx.Acquire(ctx, s.in.pool)
	}
	if err != nil {
		return fmt.Errorf("inbox: connect: %w: %w", outageOf(err), err)
	}
	return nil
}

func (s *session) pg() *pgconn.PgConn { return s.conn.PgConn() }

// roleKey is the key in a connection's CustomData for its initial role.
const roleKey = "ackafter role"

// addReadSettings records the initial role and search_path, once per connection.
func (s *session) addReadSettings(p *pipeline.Pipeline) {
	known := s.pg().CustomData()
	if known[roleKey] == nil {
		p.Add("select pg_catalog.current_setting('role'), " + nameResolutionSQL).OnRow = func(values [][]byte) {
			known[roleKey], known[nameResolutionKey] = string(values[0]), string(values[1])
		}
	}
}

// addResetRole restores the initial role for the rest of the transaction.
func (s *session) addResetRole(p *pipeline.Pipeline) {
	if role, ok := s.pg().CustomData()[roleKey].(string); ok {
		p.Add(setRoleSQL, role)
	}
}

// addResetEncoding undoes a handler's change of client_encoding, which would corrupt message IDs.
func (s *session) addResetEncoding(p *pipeline.Pipeline) {
	if !s.inUTF8() {
		p.Add("set client_encoding to 'UTF8'")
	}
}

func (s *session) inUTF8() bool { return isUTF8(s.pg()) }

func isUTF8(conn *pgconn.PgConn) bool { return conn.ParameterStatus("client_encoding") == "UTF8" }

// resetSettings restores the role and encoding within the open transaction.
func (s *session) resetSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	p := pipeline.New()
	s.addResetEncoding(p)
	s.addResetRole(p)
	return s.send(ctx, p)
}

// send sends p on the session's connection.
func (s *session) send(ctx context.Context, p *pipeline.Pipeline) error {
	return p.Send(ctx, s.conn.Pooled.Conn(), s.in.prepares)
}

// leaveBatch restores the usual lock timeout if one message is left of a batch, because the others were duplicates or
// another worker has taken them. That message is then handled as if it had come alone. Its handler may use savepoints
// and DO blocks, which would hide the short timeout of a batch from the library.
func (s *session) leaveBatch(ctx context.Context, claimed, left int) error {
	if claimed == 1 || left > 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	p := pipeline.New()
	if s.layout.Citus {
		layout.AddLockTimeout(p, s.in.cfg.LockTimeout)
	} else {
		p.Add(s.in.expand(setTimeoutsSQL))
	}
	return s.classifyClaimError(ctx, s.send(ctx, p))
}

// rollback rolls back the open transaction, including a claim made for the next batch.
func (s *session) rollback(ctx context.Context) {
	s.pipelined = nil
	s.conn.Rollback(ctx)
}

// inShortTransaction is withShortLockTimeout followed by a commit.
func (s *session) inShortTransaction(ctx context.Context, f func() error) error {
	if err := s.withShortLockTimeout(ctx, f); err != nil {
		return err
	}
	_, err := s.conn.Pooled.Exec(ctx, "commit")
	return err
}

// withShortLockTimeout runs f in a transaction that it leaves open, and retries after a lock timeout.
// SKIP LOCKED can wait for a row that is concurrently updated and locked again, here for as long as
// another worker's handler runs. The next try skips that row.
func (s *session) withShortLockTimeout(ctx context.Context, f func() error) error {
	for tries := 1; ; tries++ {
		_, err := s.conn.Pooled.Exec(ctx, s.in.expand(beginShortSQL))
		if err == nil {
			err = f()
		}
		if !pgerr.Is(err, pgerr.LockNotAvailable) || ctx.Err() != nil || tries == 5 {
			return err
		}
		s.rollback(ctx)
		if !s.conn.Held() {
			return errLost
		}
	}
}

var errLost = errors.New("the connection was lost")

// nameResolutionSQL returns the settings that determine which tables a statement can find and use.
const nameResolutionSQL = "pg_catalog.concat('role ', current_user, ', search_path ', pg_catalog.current_setting('search_path'))"

// nameResolutionKey is the key in CustomData for the initial value of nameResolutionSQL.
const nameResolutionKey = "ackafter names"

// checkLeakedSettings checks whether an earlier handler left a role or search_path on the connection
// that may have caused err. If so, it closes the connection and reports contention, so that the
// message uses no attempt. Otherwise it returns err.
func (s *session) checkLeakedSettings(ctx context.Context, err error) error {
	if !errors.Is(err, consumer.ErrPossibleOutage) {
		return err
	}
	s.rollback(ctx)
	if !s.conn.Held() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	initial, _ := s.pg().CustomData()[nameResolutionKey].(string)
	current := initial
	p := pipeline.New()
	p.Add("select " + nameResolutionSQL).OnRow = func(values [][]byte) { current = string(values[0]) }
	if s.send(ctx, p) != nil || current != initial {
		s.conn.Discard(ctx)
	}
	if current == initial {
		return err
	}
	return fmt.Errorf("inbox: %w: an earlier transaction has left the connection with %s; use SET LOCAL: %v", consumer.ErrContention, current, err)
}

// outageOf returns the sentinel error for a failure to connect.
func outageOf(err error) error {
	if pgerr.Is(err, pgerr.TooManyConnections) {
		return consumer.ErrNoCapacity
	}
	return consumer.ErrOutage
}
