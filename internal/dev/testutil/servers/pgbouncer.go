package servers

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const pgBouncerStartLimit = time.Minute

// PgBouncerConfig configures a private PgBouncer.
type PgBouncerConfig struct {
	// PoolSize is the number of server connections per database. Zero means
	// 20, PgBouncer's default.
	PoolSize int
	// Settings are added to the [pgbouncer] section.
	Settings map[string]string
}

// PgBouncer is a private PgBouncer in transaction pooling mode. It is safe for concurrent use.
type PgBouncer struct {
	instance   *instance
	config     PgBouncerConfig
	target     *pgx.ConnConfig
	credential *credential
}

// StartPgBouncer starts a PgBouncer in dir for the server at databaseURL and waits until it is
// ready. It accepts any client and logs in with the credentials in databaseURL.
func StartPgBouncer(ctx context.Context, dir, databaseURL string, config PgBouncerConfig) (*PgBouncer, error) {
	target, err := pgx.ParseConfig(databaseURL)
	if err != nil {
		return nil, fmt.Errorf("parse the address of the database behind PgBouncer: %w", err)
	}
	i, err := openInstance(ctx, "pgbouncer", dir, 1, false)
	if err != nil {
		return nil, err
	}
	b := &PgBouncer{instance: i, config: config, target: target}
	if err := b.start(ctx); err != nil {
		return nil, errors.Join(err, removeData(i.dir), i.release())
	}
	return b, nil
}

func (b *PgBouncer) start(ctx context.Context) (err error) {
	b.credential, err = serverUser()
	if err != nil {
		return err
	}
	b.instance.data, err = placeData(ctx, b.instance.dir, b.credential)
	if err != nil {
		return err
	}
	return b.instance.start(ctx, pgBouncerStartLimit, b.attempt)
}

// URL returns the address of the database through PgBouncer.
func (b *PgBouncer) URL() string { return b.instance.url }

// Console runs a command, such as PAUSE, on PgBouncer's console. That needs the setting admin_users.
func (b *PgBouncer) Console(ctx context.Context, command string) error {
	config, err := pgconn.ParseConfig(b.URL())
	if err != nil {
		return err
	}
	config.Database = "pgbouncer"
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return fmt.Errorf("connect to PgBouncer's console: %w", err)
	}
	return errors.Join(conn.Exec(ctx, command).Close(), conn.Close(ctx))
}

// Redirect makes the server at databaseURL the target of new server connections.
func (b *PgBouncer) Redirect(ctx context.Context, databaseURL string) (err error) {
	b.target, err = pgx.ParseConfig(databaseURL)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(b.instance.data, "pgbouncer.ini"), []byte(b.configuration()), 0o600); err != nil {
		return fmt.Errorf("configure PgBouncer: %w", err)
	}
	return b.Console(ctx, "RELOAD")
}

// Close stops PgBouncer and deletes its files. Its log remains in dir.
func (b *PgBouncer) Close() error { return b.instance.close(context.Background()) }

func (b *PgBouncer) attempt(ctx context.Context) error {
	i := b.instance
	address := url.URL{
		Scheme: "postgres", User: url.User(b.target.User), Host: loopback(i.port(0)),
		Path: "/" + b.target.Database, RawQuery: "sslmode=disable",
	}
	i.setURL(address.String())
	path, err := Binary("pgbouncer")
	if err != nil {
		return err
	}
	file := filepath.Join(i.data, "pgbouncer.ini")
	if err := os.WriteFile(file, []byte(b.configuration()), 0o600); err != nil {
		return fmt.Errorf("configure PgBouncer: %w", err)
	}
	if err := chown(file, b.credential); err != nil {
		return err
	}
	if _, err := i.launch(ctx, processSpec{
		name: "pgbouncer", path: path, args: []string{file}, cwd: i.data, credential: b.credential,
		stopSignal: syscall.SIGTERM, killSignal: syscall.SIGKILL,
	}); err != nil {
		return err
	}
	return i.awaitReady(ctx, func(ctx context.Context) error {
		return PingPostgreSQL(ctx, i.url+"&default_query_exec_mode=simple_protocol")
	})
}

func (b *PgBouncer) configuration() string {
	size := b.config.PoolSize
	if size == 0 {
		size = 20
	}
	lines := []string{
		"[databases]",
		"* = " + b.connectionString(),
		"[pgbouncer]",
		"listen_addr = 127.0.0.1",
		"listen_port = " + strconv.Itoa(b.instance.port(0)),
		"unix_socket_dir =", // none
		"auth_type = any",
		"pool_mode = transaction",
		"default_pool_size = " + strconv.Itoa(size),
		"max_client_conn = 500",
		// pgx may send it; it does not change what a transaction does.
		"ignore_startup_parameters = extra_float_digits",
	}
	for name, value := range b.config.Settings {
		lines = append(lines, name+" = "+value)
	}
	return strings.Join(lines, "\n") + "\n"
}

func (b *PgBouncer) connectionString() string {
	host := b.target.Host
	if host == "localhost" {
		host = "127.0.0.1" // PgBouncer resolves names asynchronously, and slowly.
	}
	parts := []string{"host=" + host, "port=" + strconv.Itoa(int(b.target.Port)), "user=" + quoted(b.target.User)}
	if b.target.Password != "" {
		parts = append(parts, "password="+quoted(b.target.Password))
	}
	return strings.Join(parts, " ")
}

// quoted quotes a value for a PgBouncer connection string.
func quoted(value string) string { return "'" + strings.ReplaceAll(value, "'", "''") + "'" }
