package ackafter

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

var errNoReplay = errors.New("the source cannot deliver them again: use a synchronous standby")

// standbysSQL returns whether commits wait for a standby, and whether any is connected. Every role can read
// these columns. A logical slot, such as that of Debezium, is no standby.
const standbysSQL = `select ` + pgtx.WaitsSQL + `, exists (select pid from pg_catalog.pg_stat_replication
except select active_pid from pg_catalog.pg_replication_slots where slot_type = 'logical')`

// logNoRewind logs that a subscriber cannot read lost messages again, because of obstacle. That is a warning only
// if the operator can act on it: the source could rewind, or a standby is asynchronous.
func (w *wiring) logNoRewind(ctx context.Context, subscriber string, obstacle error) {
	log := w.cfg.Logger.With("ackafter.subscriber", subscriber)
	level := slog.LevelWarn
	if obstacle == errNoReplay {
		synchronous, connected, err := w.standbys(ctx)
		if err == nil && synchronous {
			log.InfoContext(ctx, "a restore from a backup would lose acknowledged messages, because the source cannot deliver them again")
			return
		}
		if err == nil && !connected {
			level = slog.LevelInfo
		}
	}
	log.Log(ctx, level, "a restore, or a failover to an asynchronous standby, would lose acknowledged messages", "error", obstacle)
}

func (w *wiring) standbys(ctx context.Context) (synchronous, connected bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err = w.conns.pool.QueryRow(ctx, standbysSQL).Scan(&synchronous, &connected)
	return synchronous, connected, err
}
