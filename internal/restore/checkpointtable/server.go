package checkpointtable

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// ServerSQL identifies the server in the sense of checkpoint.Store, given the name of the table as $1.
// A promoted standby or a restored cluster has another start time. A database or table that was
// restored within a running server has another file.
const ServerSQL = `pg_catalog.concat((extract(epoch from pg_catalog.pg_postmaster_start_time()) * 1000000)::int8, ' ',
	pg_catalog.pg_relation_filepath(pg_catalog.to_regclass($1::text)))`

// IdentifySQL returns the arguments of [RememberServer], given the name of the table as $1.
const IdentifySQL = `select ` + ServerSQL + `, pg_catalog.pg_backend_pid()`

// serverKey is the key in a connection's CustomData for the result of [KnownServer].
const serverKey = "ackafter server"

// KnownServer returns the server of a direct connection, once it has been identified. It returns ""
// behind a pooler, where each transaction may have another server.
func KnownServer(conn *pgconn.PgConn) string {
	server, _ := conn.CustomData()[serverKey].(string)
	return server
}

// RememberServer takes the result of [IdentifySQL].
func RememberServer(conn *pgconn.PgConn, server string, backend uint32) {
	if backend == conn.PID() { // a pooler reports a process ID of its own
		conn.CustomData()[serverKey] = server
	}
}

// readServer identifies a writable server. It rejects a standby, because that keeps its identity when it is
// promoted, and a Gate would then date the failover before work that has run on the primary.
func readServer(ctx context.Context, conn *pgx.Conn, schema string) (server string, err error) {
	var backend uint32
	var standby bool
	err = conn.QueryRow(ctx, IdentifySQL+`, pg_catalog.pg_is_in_recovery()`, pgx.QueryExecModeExec, Name(schema)).Scan(&server, &backend, &standby)
	if err != nil {
		return "", err
	}
	if standby {
		return "", errStandby
	}
	RememberServer(conn.PgConn(), server, backend)
	return server, nil
}
