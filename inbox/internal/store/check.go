package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/app/startup"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/tables/horizon"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
	"github.com/ackafter/ackafter/migrations"
)

// Heartbeats implements inbox.Inbox.Heartbeats.
func (in *Inbox) Heartbeats() heartbeat.Store { return workertable.New(in.pool, in.cfg.Schema) }

// Check implements inbox.Inbox.Check.
func (in *Inbox) Check(ctx context.Context, p consumer.Plan) error {
	if err := in.checkPool(p); err != nil {
		return err
	}
	key := fmt.Sprintf("inbox %p %q %t %t", in.pool, in.cfg.Schema, in.cfg.PrepareClaims, in.cfg.Timeline)
	s, err := startup.Share(ctx, key, func() (settings, error) { return in.checkDatabase(ctx) })
	if err != nil {
		return in.classifyCheckError(err)
	}
	in.layout.Store(&s.layout)
	in.steps.Store(int32(s.stepAccess(in.cfg)))
	if s.layout.Citus {
		in.visibility.events.Add(1) // the previous process may have ended in an outage
	}
	if err := CheckNewSubscriber(ctx, in.pool, in.cfg.Schema, p.Subscriber); err != nil {
		return in.classifyCheckError(err)
	}
	if err := in.checkConcurrentCalls(ctx, p); err != nil {
		return in.classifyCheckError(err)
	}
	if err := s.validate(in.cfg, p); err != nil {
		return err
	}
	s.warn(p)
	h, err := horizon.CheckWorker(ctx, in.pool, in.cfg.Schema, p)
	if err != nil {
		return in.classifyCheckError(err)
	}
	in.stateOf(p.Subscriber).horizon.Store(&h)
	age := renewalAge(p.MinKeep)
	in.stateOf(p.Subscriber).renewAfter.Store(&age)
	if p.KeepOrder {
		in.stateOf(p.Subscriber).sequence.enable(in.cfg.Schema, p.Subscriber)
		in.stateOf(p.Subscriber).sweeper.busy.Store(true) // the first poll checks the sequence
	}
	return in.dryRun(ctx, p.Subscriber)
}

func (in *Inbox) checkPool(p consumer.Plan) error {
	if connections := in.budget.Connections(); p.Transactions > connections {
		return fmt.Errorf("inbox: consumer.Config.MaxTransactions is %d, and the pool has only %d connections: "+
			"raise pool_max_conns, or lower MaxTransactions", p.Transactions, connections)
	}
	if p.Transactions == 1 && in.pool.Config().MaxConns == 1 {
		p.Warn(fmt.Sprintf("transactions may take all %d connections of the pool, so a handler that uses the pool beside its tx "+
			"waits for itself: raise pool_max_conns", p.Transactions))
	}
	if p.Transactions > 0 && p.Transactions < p.Workers && p.ConcurrentCalls == 0 {
		p.Warn(fmt.Sprintf("only %d of %d workers can be in a transaction at once: raise pool_max_conns or "+
			"consumer.Config.MaxTransactions, or lower Workers", p.Transactions, p.Workers))
	}
	return nil
}

// checkDatabase runs the checks that are the same for every subscriber, and returns what the others need.
func (in *Inbox) checkDatabase(ctx context.Context) (settings, error) {
	if err := pgtx.CheckQueryMode(ctx, in.pool); err != nil {
		return settings{}, err
	}
	if err := in.checkTables(ctx); err != nil {
		if pgerr.Is(err, pgerr.InsufficientPrivilege) { // name every missing grant, and not only that for the version
			err = cmp.Or(pgrole.CheckPrivileges(ctx, in.pool, in.cfg.Schema, pgrole.InboxGrants), err)
		}
		return settings{}, err
	}
	s, err := in.readSettings(ctx)
	if err != nil {
		return s, err
	}
	s.layout, err = layout.Read(ctx, in.pool, in.cfg.Schema)
	if err != nil || !s.layout.Citus {
		return s, err
	}
	s.unprotected, err = layout.Unprotected(ctx, in.pool, in.cfg.Schema)
	return s, err
}

func (in *Inbox) checkTables(ctx context.Context) error {
	if err := migrations.Check(ctx, in.pool, in.cfg.Schema); err != nil {
		return err
	}
	if err := migrations.CheckFeature(ctx, in.pool, in.cfg.Schema, migrations.Retention); err != nil {
		return err
	}
	if !in.cfg.Timeline {
		return nil
	}
	return timeline.Check(ctx, in.pool, in.cfg.Schema)
}

// dryRun claims a random ID and rolls back, to find problems that the settings do not show.
func (in *Inbox) dryRun(ctx context.Context, subscriber string) error {
	s := in.newSession(subscriber)
	defer s.Close(ctx)
	probe := &consumer.Message{ID: "rehearsal " + rand.Text()}
	c := newClaim([]*consumer.Message{probe})
	if err := s.claim(ctx, c); err != nil {
		return in.classifyCheckError(err)
	}
	if !c.inserted[0] {
		return errors.New("inbox: an insert into processed_messages inserts nothing: is there a trigger?")
	}
	if err := s.detectPositions(ctx); err != nil {
		return in.classifyCheckError(err)
	}
	if err := s.detectSteps(ctx); err != nil {
		return in.classifyCheckError(err)
	}
	if err := s.checkRowSecurity(ctx); err != nil {
		return in.classifyCheckError(err)
	}
	if s.state.failuresHidden.Load() {
		return errFailuresHidden
	}
	return nil
}

// settings is the configuration of the server, the role and the connection.
type settings struct {
	serializable       bool // is the default isolation level
	version            int
	encoding           string
	syncCommit         string
	standbys           bool // synchronous_standby_names is set
	cannotConfirm      bool // see pgtx.CannotConfirmSQL
	readOnly, recovery bool
	catalog            pgrole.Catalog
	layout             layout.Layout
	unprotected        string // see layout.Unprotected
	notices            bool   // the pool has a notice handler
	poolerWarning      string // see pgtx.PoolerWarning

	// Server timeouts; zero means none.
	idleInTransaction, transactionMax, statementMax time.Duration
}

func (in *Inbox) readSettings(ctx context.Context) (settings, error) {
	var s settings
	conn, err := pgtx.Acquire(ctx, in.pool)
	if err != nil {
		return s, err
	}
	defer conn.Release()
	s.catalog, err = pgrole.ReadCatalog(ctx, conn, in.cfg.Schema, pgrole.Union(pgrole.InboxGrants, leftStepsGrants).Tables()...)
	if err != nil {
		return s, err
	}
	err = conn.QueryRow(ctx, `select current_setting('server_version_num')::int,
	current_setting('server_encoding'),
	current_setting('synchronous_commit'),
	current_setting('synchronous_standby_names') <> '',
	current_setting('default_transaction_read_only')::bool,
	current_setting('default_transaction_isolation') = 'serializable',
	pg_is_in_recovery(),
	`+pgtx.CannotConfirmSQL+`,
	`+pgtext.NanosecondsSQL("current_setting('idle_in_transaction_session_timeout')")+`,
	`+pgtext.NanosecondsSQL("coalesce(current_setting('transaction_timeout', true), '0')")+`,
	`+pgtext.NanosecondsSQL("current_setting('statement_timeout')"),
		pgx.QueryExecModeExec).
		Scan(&s.version, &s.encoding, &s.syncCommit, &s.standbys, &s.readOnly, &s.serializable, &s.recovery, &s.cannotConfirm,
			&s.idleInTransaction, &s.transactionMax, &s.statementMax)
	s.notices = conn.Conn().Config().OnNotice != nil
	s.poolerWarning = pgtx.PoolerWarning(ctx, conn.Conn(), in.cfg.PrepareClaims)
	if s.readOnly || s.recovery {
		_ = conn.Conn().Close(ctx) // after a failover, a new connection reaches the new primary
	}
	return s, err
}

// minServerVersion is the first version that has pg_current_xact_id.
const minServerVersion = 130000

func (s settings) validate(cfg Config, p consumer.Plan) error {
	var errs []error
	report := func(format string, args ...any) { errs = append(errs, fmt.Errorf("inbox: "+format, args...)) }
	if s.version < minServerVersion {
		report("the server is PostgreSQL %d; the oldest supported version is 13", s.version/10000)
	}
	if s.encoding != "UTF8" {
		report("the database's encoding is %s, and message ids are UTF-8: use a database with encoding UTF8", s.encoding)
	}
	if s.recovery || s.readOnly {
		// This is transient during a failover.
		report("%w: the server is read-only: connect to the primary (target_session_attrs=read-write)", consumer.ErrOutage)
	}
	if err := cmp.Or(s.catalog.Check(pgrole.InboxGrants), s.catalog.Check(renewalGrants)); err != nil {
		report("%w", err)
	}
	if s.syncCommit == "off" && !cfg.AllowAsyncCommit {
		report("synchronous_commit is off, so a crash of the server loses transactions whose messages were acknowledged: " +
			"turn it on for this role (alter role … set synchronous_commit = on), or set Config.AllowAsyncCommit")
	}
	if s.layout.Citus && p.KeepOrder && !s.notices {
		report("if a Citus data node fails during a commit, only a warning says so, and the key's next message would not see that commit: " +
			"set ConnConfig.OnNotice of the pool to inbox.OnNotice")
	}
	s.reportTimeouts(cfg, p, report)
	return errors.Join(errs...)
}

// reportTimeouts reports each timeout that would end a transaction or a statement too early.
func (s settings) reportTimeouts(cfg Config, p consumer.Plan, report func(format string, args ...any)) {
	tooShort := func(name string, limit time.Duration) {
		if limit > 0 && p.HandlerTimeout >= limit {
			report("the handler may take %v (consumer.Config.HandlerTimeout), and the server gives a transaction only %v "+
				"(%s): lower the first or raise the second", p.HandlerTimeout, limit, name)
		}
	}
	if cfg.IdleTimeout > 0 {
		tooShort("inbox.Config.IdleTimeout", cfg.IdleTimeout)
	} else {
		tooShort("idle_in_transaction_session_timeout", s.idleInTransaction)
	}
	tooShort("transaction_timeout", s.transactionMax)
	if s.statementMax > 0 && cfg.LockTimeout >= s.statementMax {
		report("LockTimeout is %v, and the server ends statements after %v (statement_timeout): lower the first or raise the second, "+
			"since a claim that waits for a lock would look like a failure", cfg.LockTimeout, s.statementMax)
	}
}

// renewalGrants names the column that a retry updates, for a role that may update only some.
var renewalGrants = pgrole.Grants{"processed_messages": "update (processed_at)"}

// warn reports settings that work but are probably unintended.
func (s settings) warn(p consumer.Plan) {
	if s.syncCommit == "local" && s.standbys {
		p.Warn("synchronous_commit is local although synchronous standbys are named: " +
			"a failover loses transactions whose messages were acknowledged")
	} else if s.standbys && !s.notices {
		p.Warn("a commit whose wait for a synchronous standby is canceled would count as replicated: " +
			"set ConnConfig.OnNotice of the pool to inbox.OnNotice")
	}
	if s.unprotected != "" && p.Warn != nil {
		p.Warn(layout.UnprotectedWarning)
	}
	if s.cannotConfirm {
		p.Warn(pgtx.CannotConfirm)
	}
	if s.poolerWarning != "" {
		p.Warn(s.poolerWarning)
	}
}

// classifyCheckError wraps a transient error in consumer.ErrOutage and adds the remedy to others.
func (in *Inbox) classifyCheckError(err error) error {
	var pgErr *pgconn.PgError
	switch {
	case errors.Is(err, migrations.ErrOutdated), errors.Is(err, migrations.ErrNewer), errors.Is(err, horizon.ErrUnknownOrder), errors.Is(err, layout.ErrUnsafe):
		return err
	case errors.Is(err, pgrole.ErrPrivileges):
		return fmt.Errorf("inbox: %w", err)
	case pgerr.IsConfig(err) && pgerr.Code(err) == "":
		return err
	case errors.As(err, &pgErr) && pgErr.Code == pgerr.InsufficientPrivilege && !pgerr.IsRowRejected(pgErr):
		return fmt.Errorf("inbox: %w: grant this role what `ackafter grants ROLE --schema %s` prints", pgErr, in.cfg.Schema)
	case errors.As(err, &pgErr) && !pgerr.IsTransient(pgErr):
		return fmt.Errorf("inbox: %w", pgrole.WithRemedy(pgErr, in.cfg.Schema, nil)) // drops the ErrOutage that a claim adds
	case errors.Is(err, consumer.ErrOutage):
		return err
	}
	return fmt.Errorf("inbox: %w: %w", consumer.ErrOutage, err)
}
