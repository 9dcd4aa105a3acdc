//go:build citus

package citus

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/steps"
)

// heldProvider charges once for each key, and withholds its responses while held is locked.
type heldProvider struct {
	held sync.RWMutex

	mu      sync.Mutex
	charges map[string]string // the order of each key
}

func (p *heldProvider) charge(_ context.Context, key, order string) (string, error) {
	p.mu.Lock()
	p.charges[key] = order
	p.mu.Unlock()
	p.held.RLock()
	defer p.held.RUnlock()
	return key, nil
}

func (p *heldProvider) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.charges)
}

// Each order gets a second click during the faults.
func TestCallsThroughAShardMoveAndACrash(t *testing.T) {
	crash := strings.Fields(os.Getenv("CITUS_CRASH"))
	if len(crash) == 0 {
		t.Skip("not run: CITUS_CRASH is not set")
	}
	inBothLayouts(t, func(t *testing.T, f fixture) {
		const perFault = 60
		faults := []func(){
			func() {
				f.MustExec(t, `select citus_move_shard_placement(shardid, source.nodeid, target.nodeid, 'block_writes')
from pg_dist_placement join pg_dist_node source using (groupid) join pg_dist_node target on target.groupid not in (0, source.groupid)
where shardid = get_shard_id_for_distribution_column('%s.orders', '0') limit 1`)
			},
			func() {
				out, err := exec.CommandContext(t.Context(), crash[0], append(crash[1:], "1")...).CombinedOutput()
				require.NoError(t, err, "%s", out)
			},
		}
		f.MustExec(t, `create table %s.orders (id text primary key, status text)`)
		f.MustExec(t, `select create_distributed_table('%s.orders', 'id', colocate_with => 'none', shard_count => 2)`)
		f.MustExec(t, `insert into %s.orders select n, 'open' from generate_series(0, $1::int) n`, perFault*len(faults))

		ctx, stop := context.WithTimeout(t.Context(), 3*timeout)
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		provider := &heldProvider{charges: map[string]string{}}
		queue := &command.Queue{Name: "orders"}
		queue.Writer.Schema = f.Schema
		charge := queue.Command("charge", func(order string) string { return order })
		reserve := func(ctx context.Context, tx pgx.Tx, order *string) (bool, error) {
			reserved, err := tx.Exec(ctx, f.SQL(`update %s.orders set status = 'charging' where id = $1 and status = 'open'`), *order)
			return reserved.RowsAffected() > 0, err
		}
		book := func(ctx context.Context, tx pgx.Tx, order, _ string) error {
			if err := inbox.ExecOne(ctx, tx, f.SQL(`update %s.orders set status = 'paid' where id = $1`), order); err != nil {
				return err
			}
			return f.book(ctx, tx, order)
		}
		for range 2 {
			app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("CITUS_URL"), Schema: f.Schema, Keep: time.Hour, Logger: quiet})
			require.NoError(t, err)
			app.Handle(queue, charge.Call(command.Call[string, string]{
				Prepare: reserve, Do: provider.charge, Book: book, Options: []steps.Option{steps.KeyLifetime(time.Hour)},
			}))
			running.Go(func() { assert.NoError(t, app.Run(ctx)) })
		}
		click := func(order string) error {
			return pgx.BeginFunc(ctx, f.Pool, func(tx pgx.Tx) error { return charge.Send(ctx, tx, order) })
		}
		clickAll := func(round int) {
			for i := range perFault {
				for ctx.Err() == nil && click(strconv.Itoa(round*perFault+i)) != nil {
					syncutil.Sleep(ctx, tick)
				}
			}
		}

		for round, fault := range faults {
			provider.held.Lock()
			respond := sync.OnceFunc(provider.held.Unlock)
			defer respond()
			clickAll(round)
			poll.Equal(t, "the charges", (round+1)*perFault, provider.count)
			running.Go(func() { clickAll(round) })
			fault() // with all calls in flight
			respond()
			fault() // while they are booked
			f.await(t, (round+1)*perFault, "%s.orders where status = 'paid'")
		}
		f.await(t, 0, "%s.outbox")
		require.Equal(t, balanced, f.audit(t, perFault*len(faults)))
		require.Equal(t, perFault*len(faults), provider.count())
	})
}
