package store

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/rowsecurity"
)

var errFailuresHidden = fmt.Errorf("inbox: %w: row-level security hides rows of failed_messages from the worker's role, "+
	"so they would not be retried, and later messages would overtake them: %s", consumer.ErrOutage, rowsecurity.Remedy)

// checkRowSecurity records whether a policy hides stored messages of the subscriber. It must run in a
// transaction that has no handler, because it changes planner settings.
func (s *session) checkRowSecurity(ctx context.Context) error {
	conn := s.conn.Pooled
	table := pgtext.Table(s.in.cfg.Schema, "failed_messages")
	var applies bool
	err := conn.QueryRow(ctx, `select pg_catalog.row_security_active($1::text)`, pgx.QueryExecModeExec, table).Scan(&applies)
	if err != nil {
		return err
	}
	if !applies {
		s.state.failuresHidden.Store(false)
		return nil
	}
	if _, err := conn.Exec(ctx, "set local enable_seqscan = off; set local jit = off"); err != nil {
		return err
	}
	ofSubscriber := "where subscriber_id = " + pgtext.Literal(s.subscriber) + "::text"
	hidden, err := rowsecurity.Hides(ctx, conn, s.in.cfg.Schema, "failed_messages", ofSubscriber+" limit 10000")
	if err != nil {
		return err
	}
	// A retry locks its row, which also needs a policy for updates.
	var lock rowsecurity.Plan
	var used bool
	if err := lock.Scan(conn.QueryRow(ctx, "explain (format json) select from "+table+" for update", pgx.QueryExecModeExec)); err != nil {
		return err
	}
	if err := conn.QueryRow(ctx, rowsecurity.UsedSQL, pgx.QueryExecModeExec, s.in.cfg.Schema, "failed_messages").Scan(&used); err != nil {
		return err
	}
	s.state.failuresHidden.Store(hidden || (used && lock.MatchesNothing()))
	return nil
}

// requireVisibleFailures returns an outage for as long as a policy hides stored messages. Unless the last
// check found such a policy, it costs nothing.
func (s *session) requireVisibleFailures(ctx context.Context) error {
	if !s.state.failuresHidden.Load() {
		return nil
	}
	s.rollback(ctx)
	if err := s.recheckRowSecurity(ctx); err != nil {
		return s.classifyClaimError(ctx, err)
	}
	if s.state.failuresHidden.Load() {
		return errFailuresHidden
	}
	return nil
}

// recheckRowSecurity runs checkRowSecurity in a transaction of its own.
func (s *session) recheckRowSecurity(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
	defer cancel()
	if err := s.connect(ctx); err != nil {
		return err
	}
	return s.inShortTransaction(ctx, func() error { return s.checkRowSecurity(ctx) })
}
