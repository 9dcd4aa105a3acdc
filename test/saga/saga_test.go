package saga

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/tracing/origin"
	"github.com/ackafter/ackafter/retention"
	"github.com/ackafter/ackafter/steps"
)

func TestMain(m *testing.M) {
	var cfg settings
	if json.Unmarshal([]byte(os.Getenv("SAGA_WORKER")), &cfg) == nil {
		fmt.Println("the worker has stopped:", work(cfg))
		os.Exit(1)
	}
	testmain.Need("DATABASE_URL")
	os.Exit(m.Run())
}

// run is the state of the test process.
type run struct {
	t        *testing.T
	db       *pgtest.DB
	shop     *shop
	provider *provider
	listener *net.TCPListener
	orderOf  map[string]string // by scope ID
}

func TestEveryOrderEndsConsistently(t *testing.T) {
	seed, _ := strconv.ParseUint(os.Getenv("SAGA_SEED"), 10, 64)
	orders := testmain.Size(32, 300)
	r := newRun(t, seed, orders)
	random := rand.New(rand.NewPCG(seed, 2))
	kill := r.startWorker(0)
	defer func() { kill() }()

	var next, finished atomic.Int32
	var clients sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer clients.Wait()
	defer cancel()
	defer r.logUnfinished()
	const clientCount = 4
	for range clientCount {
		clients.Go(func() {
			defer finished.Add(1)
			for order := int(next.Add(1)) - 1; order < orders; order = int(next.Add(1)) - 1 {
				if !isMessage(order) {
					r.submit(ctx, order)
				}
			}
		})
	}
	kills := 0
	stepsAtKill := 0
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for finished.Load() < clientCount || r.db.Int(t, `select count(*) from %s.orders where id % 2 = 0`) < orders/2 {
		require.NoError(t, ctx.Err(), "the orders did not finish")
		<-ticker.C
		r.undoOrphans(ctx)
		r.retryAfterRetention(ctx)
		// Killing by progress instead of time keeps a slow machine from starving the worker.
		if n := r.db.Int(t, `select count(*) from %s.steps`); n > stepsAtKill+5+random.IntN(20) {
			stepsAtKill = n
			kills++
			kill()
			kill = r.startWorker(kills)
		}
	}
	kill()
	require.Positive(t, kills)
	t.Logf("seed %d, %d kills: %v", seed, kills, r.audit(orders))
}

// logUnfinished explains a failed run with the rows of the work that has not finished.
func (r *run) logUnfinished() {
	if !r.t.Failed() {
		return
	}
	for _, query := range []string{
		`select concat(now(), ' orders: ', array_agg(id order by id)) from %s.orders`,
		`select to_jsonb(f)::text from %s.failed_messages f`,
		`select to_jsonb(s)::text from %s.steps s where state in ('started', 'undoing')`,
	} {
		rows, _ := r.db.Query(r.t.Context(), r.db.SQL(query))
		lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
		assert.NoError(r.t, err)
		r.t.Log(strings.Join(lines, "\n"))
	}
}

func newRun(t *testing.T, seed uint64, orders int) *run {
	r := &run{t: t, db: pgtest.New(t), orderOf: map[string]string{}}
	r.db.MustExec(t, `create table %s.orders (id int primary key, shipped bool)`)
	r.provider = &provider{random: rand.New(rand.NewPCG(seed, 3)),
		responses: map[string]map[string]int{}, acted: map[string]bool{}, ledger: map[effect]int{}}
	server := httptest.NewServer(r.provider)
	t.Cleanup(server.Close)
	var err error
	r.shop, err = newShop(r.db.Pool, settings{Schema: r.db.Schema, Provider: server.URL, Orders: orders, Seed: seed})
	require.NoError(t, err)
	t.Cleanup(r.shop.store.Close)
	r.listener, err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.listener.Close() })
	for order := range orders {
		r.orderOf[scopeID(order)] = strconv.Itoa(order)
	}
	return r
}

func scopeID(order int) string {
	switch {
	case scopedByOrder(order):
		return strconv.Itoa(order)
	case isMessage(order):
		return fmt.Sprint("message-", order)
	}
	return origin.OfRequest("alice", "order", fmt.Sprint("key-", order)).Operation
}

func (r *run) startWorker(generation int) (kill func()) {
	cfg := r.shop.settings
	cfg.Seed += uint64(generation+1) << 32
	encoded, err := json.Marshal(cfg)
	require.NoError(r.t, err)
	socket, err := r.listener.File()
	require.NoError(r.t, err)
	defer socket.Close()
	cmd := subprocess.Self(r.t, "SAGA_WORKER="+string(encoded), "DATABASE_URL="+pgtest.URL(r.t))
	cmd.ExtraFiles = []*os.File{socket}
	return subprocess.Start(r.t, cmd).Kill
}

// submit is a client that gives up after a few tries. If the steps are scoped by the order, it may
// also change its key.
func (r *run) submit(ctx context.Context, order int) {
	random := rand.New(rand.NewPCG(r.shop.Seed, uint64(order)))
	key := fmt.Sprint("key-", order)
	for range 1 + random.IntN(8) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://%s/?order=%d", r.listener.Addr(), order), nil)
		request.Header.Set("Idempotency-Key", key)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err == nil {
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK || response.StatusCode == http.StatusPaymentRequired {
				return
			}
		}
		if scopedByOrder(order) && random.IntN(2) == 0 {
			key += "+"
		}
	}
}

// undoOrphans does not wait for clients to give up, so it races with their retries.
func (r *run) undoOrphans(ctx context.Context) {
	err := r.shop.store.UndoOrphans(ctx, 0, func(ctx context.Context, o steps.Orphan) error {
		if r.shop.oneIn(3) {
			_ = r.shop.undo(ctx, o.Scope, o.Step, r.shop.lookup(r.orderOf[o.ScopeID])) // the provider fails at random
		}
		return nil
	})
	require.NoError(r.t, err)
}

// retryAfterRetention retries the messages that require action, as if months had passed.
func (r *run) retryAfterRetention(ctx context.Context) {
	rows, _ := r.db.Query(ctx, r.db.SQL(`select convert_from(body, 'UTF8')::int from %s.failed_messages where next_attempt_at is null`))
	orders, err := pgx.CollectRows(rows, pgx.RowTo[int])
	require.NoError(r.t, err)
	if len(orders) == 0 {
		return
	}
	for _, order := range orders {
		r.db.MustExec(r.t, `update %s.steps set expires_at = now() - interval '1 day' where scope_id = $1 and expires_at is not null`, scopeID(order))
		r.provider.forget(strconv.Itoa(order))
	}
	cleaner, err := retention.New(retention.Config{Pool: r.db.Pool, Schema: r.db.Schema, Keep: 30 * 24 * time.Hour})
	require.NoError(r.t, err)
	_, err = cleaner.Clean(ctx)
	require.NoError(r.t, err)
	failed, err := failures.New(r.db.Pool, failures.Config{Schema: r.db.Schema})
	require.NoError(r.t, err)
	for _, order := range orders {
		r.db.MustExec(r.t, `update %s.steps set expires_at = now() + interval '90 days' where scope_id = $1 and expires_at is not null`, scopeID(order))
		if err := failed.Retry(ctx, "shop", fmt.Sprint("message-", order)); err != nil {
			r.t.Log("the retry is repeated in the next round:", err)
		}
	}
}

// audit checks the provider's ledger, and counts the outcomes of the charges.
func (r *run) audit(orders int) map[string]int {
	visible := map[effect]bool{}
	orphans, err := operator.Orphans(r.t.Context(), r.db.Pool, r.db.Schema)
	require.NoError(r.t, err)
	for _, row := range orphans.Rows {
		visible[effect{r.orderOf[row[4].(string)], row[5].(string)}] = true
	}
	orphaned := maps.Clone(visible)
	r.db.MustExec(r.t, `update %s.steps set busy_until = now() - interval '1 hour'`)
	open, err := operator.Steps(r.t.Context(), r.db.Pool, r.db.Schema)
	require.NoError(r.t, err)
	for _, row := range open.Rows {
		visible[effect{r.orderOf[row[0].(string)], row[2].(string)}] = true
	}
	outcomes := map[string]int{}
	for number := range orders {
		order := strconv.Itoa(number)
		shipped := r.db.Int(r.t, `select count(*) from %s.orders where id = $1 and shipped`, number) == 1
		for _, action := range actions {
			calls := r.provider.count(order, action)
			compensations := r.provider.count(order, "undo-"+action)
			listed := visible[effect{order, action}]
			var outcome string
			switch {
			case shipped && calls == 1 && compensations == 0 && !listed:
				outcome = "committed"
			case !shipped && calls == 0 && compensations == 0:
				outcome = "no effect"
			case !shipped && calls == 1 && compensations == 1 && !orphaned[effect{order, action}]:
				outcome = "compensated"
			case !shipped && calls == 1 && compensations == 0 && listed:
				outcome = "visible"
			}
			assert.NotEmpty(r.t, outcome, "%s of order %s: shipped %t, %d calls, %d compensations, listed %t",
				action, order, shipped, calls, compensations, listed)
			if action == "charge" {
				outcomes[outcome]++
			}
		}
	}
	return outcomes
}
