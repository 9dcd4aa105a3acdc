package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/layout"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
	"github.com/ackafter/ackafter/migrations"
)

// Check returns nil if the database can store checkpoints. That requires the feature [migrations.Checkpoints]
// and one server that holds all tables, which excludes Citus. A transient error wraps
// [consumer.ErrOutage], and any other names the remedy.
func (s checkpointStore) Check(ctx context.Context) error {
	err := s.in.checkRewind(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, migrations.ErrOutdated), errors.Is(err, migrations.ErrNewer), !pgerr.IsTransient(err):
		return fmt.Errorf("inbox: rewinds are not possible: %w", err)
	}
	return fmt.Errorf("inbox: check the table checkpoints: %w: %w", consumer.ErrOutage, err)
}

var errSeveralServers = pgerr.NewConfigError("with Citus, or if processed_messages is a view or a foreign table, " +
	"one server can lose effects while another keeps the checkpoint: use synchronous replication, and set consumer.Config.NoRewind")

func (in *Inbox) checkRewind(ctx context.Context) error {
	l, err := layout.Read(ctx, in.pool, in.cfg.Schema)
	if err != nil {
		return err
	}
	if l.Citus || l.Remote {
		return errSeveralServers
	}
	return migrations.CheckFeature(ctx, in.pool, in.cfg.Schema, migrations.Checkpoints)
}

// Checkpoints implements inbox.Inbox.Checkpoints.
func (in *Inbox) Checkpoints(subscriber string) checkpoint.Store {
	return checkpointStore{checkpointtable.Store{Table: in.checkpoints, Subscriber: subscriber}, in}
}

// checkpointStore implements checkpoint.Store.
type checkpointStore struct {
	checkpointtable.Store
	in *Inbox
}
