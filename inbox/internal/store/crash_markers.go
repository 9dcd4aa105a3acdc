package store

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// BeginAttempts implements inbox.Inbox.BeginAttempts.
func (in *Inbox) BeginAttempts(ctx context.Context, subscriber string, ids []string, runner string, alone bool) (crashes []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, in.cfg.ClaimTimeout)
	defer cancel()
	once := slices.Compact(slices.Sorted(slices.Values(ids)))
	counts := make(map[string]int, len(once))
	var id string
	var n int
	if err := in.queryReadCommitted(ctx, func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, []any{&id, &n}, func() error {
			counts[id] = n
			return nil
		})
		return err
	}, beginAttemptsSQL, subscriber, once, runner, alone); err != nil {
		return nil, fmt.Errorf("inbox: note an attempt: %w: %w", outageOf(err), err)
	}
	for _, id := range ids {
		crashes = append(crashes, counts[id])
	}
	return crashes, nil
}

// EndAttempts implements inbox.Inbox.EndAttempts.
func (in *Inbox) EndAttempts(ctx context.Context, subscriber string, ids []string) error {
	ctx, cancel := context.WithTimeout(ctx, in.cfg.CommitTimeout)
	defer cancel()
	if err := in.queryReadCommitted(ctx, func(pgx.Rows) error { return nil }, endAttemptsSQL, subscriber, ids); err != nil {
		return fmt.Errorf("inbox: clear the crash marker of an attempt: %w: %w", consumer.ErrOutage, err)
	}
	return nil
}

// queryReadCommitted runs sql in its own transaction and in one round trip. At a stricter isolation
// level, statements about unrelated messages could fail with serialization errors.
func (in *Inbox) queryReadCommitted(ctx context.Context, read func(pgx.Rows) error, sql string, args ...any) error {
	return pgtx.InBatch(ctx, in.pool, pgtx.Begin, func(b *pgx.Batch) { b.Queue(in.expand(sql), args...).Query(read) })
}

// beginAttemptsSQL marks the IDs $2 for the runner $3, which runs alone if $4 is true. For each ID it
// returns the number of other runners that began an attempt.
const beginAttemptsSQL = `insert into {begun} as a (subscriber_id, message_id, attempts, runner)
select $1::text, id, 1, $3::text from unnest($2::text[]) id where ` + withoutFlush + ` order by id
on conflict (subscriber_id, message_id) do update
set attempts = a.attempts + (a.runner <> excluded.runner and $4::bool)::int,
	runner = case when $4::bool then excluded.runner else a.runner end,
	begun_at = now()
returning message_id, attempts - (runner = $3::text)::int`

const endAttemptsSQL = `delete from {begun} where subscriber_id = $1::text and message_id = any ($2::text[]) and ` + withoutFlush

// withoutFlush suffices for a marker, which need only outlive its worker.
const withoutFlush = pgtx.WithoutFlushSQL
