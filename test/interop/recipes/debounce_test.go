package recipes

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// reindexLater runs the command a minute after the document's last change. Call it in the transaction of each change.
func reindexLater(ctx context.Context, tx pgx.Tx, document string) error {
	var changes int64
	err := tx.QueryRow(ctx, `update documents set changes = changes + 1 where id = $1 returning changes`, document).Scan(&changes)
	if err != nil {
		return err
	}
	id := func(n int64) string { return fmt.Sprintf("reindex-%s-%d", document, n) }
	if _, err := outbox.Cancel(ctx, tx, id(changes-1)); err != nil {
		return err
	}
	return outbox.Write(ctx, tx, outbox.Event{
		ID: id(changes), Destination: "reindex", Topic: "reindex", Key: document, NotBefore: time.Now().Add(time.Minute),
	})
}

func reindexWithAFixedID(ctx context.Context, tx pgx.Tx, document string) error {
	id := "reindex-" + document
	if _, err := outbox.Cancel(ctx, tx, id); err != nil {
		return err
	}
	return outbox.Write(ctx, tx, outbox.Event{ID: id, Destination: "reindex", Topic: "reindex", Key: document, NotBefore: time.Now().Add(time.Minute)})
}

func TestDebounceFiresOncePerBurstUnlessItsIDIsFixed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.exec(`create table documents as select 'counted' as id, 0::bigint as changes`)
	f.start(1, func(app *ackafter.App) {
		app.Consume(ackafter.Consumer{Name: "reindex", Source: app.Local("reindex"), Handler: recordKey})
	})

	for range 2 {
		for range 3 {
			f.inTx(func(ctx context.Context, tx pgx.Tx) error { return reindexLater(ctx, tx, "counted") })
			f.inTx(func(ctx context.Context, tx pgx.Tx) error { return reindexWithAFixedID(ctx, tx, "fixed") })
		}
		f.exec(`update ackafter.outbox_scheduled set not_before = not_before - interval '1 hour'`)
		f.drain()
	}

	require.ElementsMatch(t, []string{"counted", "counted", "fixed"}, f.effects())
	f.requireNoFailure()
}

var recordKey = consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	return record(ctx, tx, string(m.Key))
})
