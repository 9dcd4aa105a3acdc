package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/migrations"
)

// subscriber is the subscriber name in every case.
const subscriber = "bench"

// notOld excludes the rows inserted by fill.
const notOld = "processed_at > '2001-01-01'"

// database sets up and audits the tables in the parent process.
type database struct{ pool *pgxpool.Pool }

func openDatabase(ctx context.Context) (*database, error) {
	url := os.Getenv("DATABASE_URL")
	if url == "" {
		return nil, errors.New("DATABASE_URL is not set: run it by bin/services run --")
	}
	pool, err := pgxpool.New(ctx, url)
	return &database{pool: pool}, err
}

func (d *database) close() { d.pool.Close() }

func (d *database) exec(ctx context.Context, schema, sql string, args ...any) error {
	_, err := d.pool.Exec(ctx, strings.ReplaceAll(sql, "$schema", pgx.Identifier{schema}.Sanitize()), args...)
	return err
}

// prepare creates the tables of a case and returns their schema. The caller must drop the
// schema even after an error.
func (d *database) prepare(ctx context.Context, c benchCase, all []order) (string, error) {
	schema := "bench_" + strings.ToLower(rand.Text()[:10])
	if err := migrations.Apply(ctx, d.pool, migrations.Config{Schema: schema, Logger: quiet()}); err != nil {
		return schema, err
	}
	if c.OldRows > 0 {
		if err := d.fill(ctx, schema, c); err != nil {
			return schema, err
		}
	}
	if c.AllOld {
		if err := d.markProcessed(ctx, schema, all); err != nil {
			return schema, err
		}
	}
	statements := []string{
		"create table $schema.accounts (id int primary key, balance bigint not null)",
		fmt.Sprintf("insert into $schema.accounts select n, 0 from generate_series(0, %d) n", accounts-1),
		"vacuum analyze $schema.processed_messages, $schema.accounts",
	}
	if c.NoHeartbeats {
		statements = append(statements, "drop table $schema.workers, $schema.worker_activity, $schema.pauses")
	}
	for _, sql := range statements {
		if err := d.exec(ctx, schema, sql); err != nil {
			return schema, err
		}
	}
	return schema, nil
}

// markProcessed inserts deduplication records with body hashes, as a first delivery would.
func (d *database) markProcessed(ctx context.Context, schema string, all []order) error {
	_, err := d.pool.CopyFrom(ctx, pgx.Identifier{schema, "processed_messages"}, []string{"subscriber_id", "message_id", "payload_hash"},
		pgx.CopyFromSlice(len(all), func(i int) ([]any, error) {
			return []any{subscriber, all[i].ID, all[i].hash()}, nil
		}))
	return err
}

// fill inserts c.OldRows records. Their IDs are spread evenly over the range of random UUIDs, or of past
// UUIDv7s. They are generated in order, which builds the same index faster.
func (d *database) fill(ctx context.Context, schema string, c benchCase) error {
	prefixes := int64(1) << 32
	if c.UUIDv7 {
		prefixes = time.Now().Add(-time.Hour).UnixMilli() >> 16
	}
	id := fmt.Sprintf("lpad(to_hex(n::int8 * %d / %d), 8, '0') || '-0000-7000-8000-000000000000'", prefixes-1, c.OldRows)
	for _, sql := range []string{
		"alter table $schema.failed_messages drop constraint failed_messages_processed",
		"alter table $schema.processed_messages drop constraint processed_messages_pkey",
		fmt.Sprintf("insert into $schema.processed_messages (subscriber_id, message_id, processed_at) select '%s', %s, '2000-01-01' from (select generate_series(1, %d)) s (n)", subscriber, id, c.OldRows),
		"alter table $schema.processed_messages add constraint processed_messages_pkey primary key (subscriber_id, message_id)",
		"alter table $schema.failed_messages add constraint failed_messages_processed foreign key (subscriber_id, message_id) " +
			"references $schema.processed_messages (subscriber_id, message_id)",
	} {
		if err := d.exec(ctx, schema, sql); err != nil {
			return err
		}
	}
	return nil
}

// audit checks that the measured run produced the expected rows.
func (d *database) audit(ctx context.Context, schema string, want expected) error {
	table := func(name string) string { return pgx.Identifier{schema, name}.Sanitize() }
	var got expected
	err := d.pool.QueryRow(ctx, "select (select coalesce(sum(balance), 0)::bigint from "+table("accounts")+
		"), (select count(*) from "+table("processed_messages")+" where "+notOld+"), (select count(*) from "+table("failed_messages")+")").
		Scan(&got.effects, &got.processed, &got.failed)
	if err == nil && got != want {
		err = fmt.Errorf("the database holds %+v, and there should be %+v", got, want)
	}
	return err
}

func (d *database) drop(ctx context.Context, schema string) error {
	if schema == "" {
		return nil
	}
	return d.exec(ctx, schema, "drop schema if exists $schema cascade")
}

// statements holds the SQL of the hand-written loops.
type statements struct{ insert, insertAll, update, updateAll string }

func newStatements(schema string) statements {
	s := pgx.Identifier{schema}.Sanitize()
	return statements{
		insert: "insert into " + s + ".processed_messages (subscriber_id, message_id) values ($1, $2) on conflict do nothing",
		insertAll: "insert into " + s + ".processed_messages (subscriber_id, message_id) select $1, id from unnest($2::text[]) id order by id " +
			"on conflict do nothing returning message_id",
		update: "update " + s + ".accounts set balance = balance + $2 where id = $1",
		updateAll: "update " + s + ".accounts a set balance = balance + o.sum from (select id, sum(amount) from " +
			"unnest($1::int[], $2::int[]) o (id, amount) group by id) o where a.id = o.id",
	}
}
