package inbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/checkpoint"
	"github.com/ackafter/ackafter/internal/postgres/checkpointtable"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/migrations"
)

// CheckRewind returns nil if the database supports consumer.Config.Rewind. That requires the feature
// [migrations.Checkpoints] with its privileges, and one server that holds all tables, which excludes
// Citus. A transient error wraps [consumer.ErrOutage], and any other names the remedy. A runner with
// the option makes this check at startup.
func (in *Inbox) CheckRewind(ctx context.Context) error {
	if err := in.Validate(); err != nil {
		return err
	}
	err := in.checkRewind(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, migrations.ErrOutdated), errors.Is(err, migrations.ErrNewer), !pgerr.IsTransient(err):
		return fmt.Errorf("inbox: consumer.Config.Rewind is not possible: %w", err)
	}
	return fmt.Errorf("inbox: check the table checkpoints: %w: %w", consumer.ErrOutage, err)
}

var errSeveralServers = pgerr.NewConfigError("with Citus, or if processed_messages is a view or a foreign table, " +
	"one server can lose effects while another keeps the checkpoint: turn the option off, and use synchronous replication")

func (in *Inbox) checkRewind(ctx context.Context) error {
	l, err := layout.Read(ctx, in.pool, in.cfg.Schema)
	if err != nil {
		return err
	}
	if l.Citus || l.Remote {
		return errSeveralServers
	}
	if err := migrations.CheckFeature(ctx, in.pool, in.cfg.Schema, migrations.Checkpoints); err != nil {
		return err
	}
	return pgtx.CheckPrivileges(ctx, in.pool, in.cfg.Schema, pgtx.RewindGrants)
}

// Checkpoints is called by the runner if consumer.Config.Rewind is set. Its result is of no use to
// other callers. An inbox that wraps this one supports the option by embedding it.
func (in *Inbox) Checkpoints(subscriber string) checkpoint.Store {
	return checkpointStore{checkpointtable.Store{Table: in.checkpoints, Subscriber: subscriber}, in}
}

// checkpointStore implements checkpoint.Store.
type checkpointStore struct {
	checkpointtable.Store
	in *Inbox
}

func (s checkpointStore) Check(ctx context.Context) error { return s.in.CheckRewind(ctx) }
