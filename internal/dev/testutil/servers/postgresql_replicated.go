package servers

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// ReplicatedPostgreSQL is a private primary with an asynchronous standby.
type ReplicatedPostgreSQL struct{ Primary, Standby *PostgreSQL }

// StartReplicatedPostgreSQL starts both servers below dir.
func StartReplicatedPostgreSQL(ctx context.Context, dir string) (*ReplicatedPostgreSQL, error) {
	primary, err := StartPostgreSQL(ctx, filepath.Join(dir, "primary"), PostgreSQLConfig{})
	if err != nil {
		return nil, err
	}
	standby, err := StartPostgreSQL(ctx, filepath.Join(dir, "standby"), PostgreSQLConfig{Primary: loopback(primary.instance.port(0))})
	if err != nil {
		return nil, errors.Join(err, primary.Close())
	}
	return &ReplicatedPostgreSQL{Primary: primary, Standby: standby}, nil
}

// URL returns an address that leads to whichever server accepts writes.
func (r *ReplicatedPostgreSQL) URL() string {
	return "postgres://postgres@" + loopback(r.Primary.instance.port(0)) + "," + loopback(r.Standby.instance.port(0)) +
		"/postgres?sslmode=disable&target_session_attrs=read-write"
}

// StopReplication lets the standby catch up, and then disconnects it from the primary.
func (r *ReplicatedPostgreSQL) StopReplication(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, postgreSQLStartLimit)
	defer cancel()
	primary, err := pgx.Connect(ctx, r.Primary.URL())
	if err != nil {
		return err
	}
	defer primary.Close(ctx)
	standby, err := pgx.Connect(ctx, r.Standby.URL())
	if err != nil {
		return err
	}
	defer standby.Close(ctx)
	var position string
	if err := primary.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&position); err != nil {
		return err
	}
	if err := awaitTrue(ctx, standby, "select coalesce(pg_last_wal_receive_lsn() >= $1::text::pg_lsn, false)", position); err != nil {
		return err
	}
	if _, err := standby.Exec(ctx, "alter system set primary_conninfo = ''"); err != nil {
		return err
	}
	return awaitTrue(ctx, standby, "select pg_reload_conf() and not exists (select from pg_stat_wal_receiver)")
}

func awaitTrue(ctx context.Context, conn *pgx.Conn, sql string, args ...any) error {
	for {
		var ok bool
		if err := conn.QueryRow(ctx, sql, args...).Scan(&ok); err != nil {
			return fmt.Errorf("wait for %q: %w", sql, err)
		}
		if ok {
			return nil
		}
		syncutil.Sleep(ctx, 20*time.Millisecond)
	}
}

// Close stops both servers and deletes their data.
func (r *ReplicatedPostgreSQL) Close() error {
	return errors.Join(r.Standby.Close(), r.Primary.Close())
}
