package workertable

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// A dispatcher's outlet is part of its heartbeats, so a claim lasts for as long as they do, and needs no renewal.
// Its first heartbeat with an outlet is the claim, which is stored under a lock.
const (
	lockOutletSQL = `select pg_catalog.pg_advisory_xact_lock(pg_catalog.hashtextextended($1::text, 0))`

	// In these statements, $1 is the subscriber. Only a worker deletes old heartbeats, so they can be of any age.
	otherOutletsSQL = `select report->>'outlet', host from {schema}.workers
where subscriber_id = $1::text and seen_at > now() - interval '7 days' and report->>'outlet' <> `

	lastOtherOutletSQL = otherOutletsSQL + `$2::text order by seen_at desc limit 1`

	claimSQL = `insert into {schema}.workers (subscriber_id, id, kind, host, pid, version, state, report)
select $1::text, $2::text, $3::text, $4::text, $5::int4, $6::text, $7::text, $8::jsonb
where not exists (` + otherOutletsSQL + `$8::jsonb->>'outlet')
on conflict (subscriber_id, id) do update set seen_at = now(), report = excluded.report`

	lastOutletSQL = `select id from {schema}.workers where subscriber_id = $1::text and report->>'outlet' is not null
	order by seen_at desc limit 1`
)

// ClaimOutlet stores b, unless a dispatcher of its subscriber has had another outlet within a week. That is a
// configuration error. Of two simultaneous claims with different outlets, only one succeeds.
func ClaimOutlet(ctx context.Context, pool *pgxpool.Pool, schema string, b heartbeat.Beat) error {
	subscriber := b.Identity.Subscriber
	outlet := storable(b.Report.Outlet)
	var others [][][]byte
	err := pgtx.WithConn(ctx, pool, func(conn *pgxpool.Conn) error {
		// One round trip, so that a frozen process cannot keep the lock. Unlike pgtx.InBatch, it shares the
		// text arguments of a heartbeat, which is sent with pgconn.
		var batch pgconn.Batch
		batch.ExecParams(pgtx.BeginWrite, nil, nil, nil, nil)
		batch.ExecParams("set local synchronous_commit = off", nil, nil, nil, nil) // like any heartbeat
		batch.ExecParams(lockOutletSQL, texts(fmt.Sprintf("ackafter outlet %q %q", schema, subscriber)), nil, nil, nil)
		batch.ExecParams(pgtext.InSchema(schema, claimSQL), reportArgs(b), nil, nil, nil)
		batch.ExecParams(pgtext.InSchema(schema, lastOtherOutletSQL), texts(subscriber, outlet), nil, nil, nil)
		batch.ExecParams("commit", nil, nil, nil, nil)
		results, err := conn.Conn().PgConn().ExecBatch(ctx, &batch).ReadAll()
		if err != nil {
			return err
		}
		others = results[len(results)-2].Rows
		return nil
	})
	if err != nil || len(others) == 0 {
		return err
	}
	other, host := others[0][0], others[0][1]
	return pgerr.NewConfigError(fmt.Sprintf("this program would send the events of %[1]s to %[2]q, but one on %[3]s has sent them to %[4]q: "+
		"if that is another service, each would send some of the other's events, so give this service's events and publisher "+
		"their own Destination, including its stored events and timers (docs/outbox.md#destinations), "+
		"or give it its own Schema if it has never run; "+
		"if you are moving this service's events, or correcting a misspelled name, set outbox.Config.Outlet to %[4]q, "+
		"or stop its old version and run `ackafter retire %[1]s`", subscriber, outlet, host, other))
}
