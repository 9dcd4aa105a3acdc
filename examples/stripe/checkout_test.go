package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/steps"
)

const webhookSecret = "whsec_test"

func TestMain(m *testing.M) {
	if url := os.Getenv("CHECKOUT_STRIPE_URL"); url != "" {
		fmt.Println("the checkout has stopped:", serveUntilTheTestEnds(url))
		os.Exit(1)
	}
	serverURL = pgtest.URL
	os.Exit(m.Run())
}

func serveUntilTheTestEnds(stripeURL string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	return run(ctx, listener, newClient(stripeURL))
}

// world is everything around the checkout, which runs with its real settings in a child process.
// Time passes by moving the timestamps in its tables.
type world struct {
	t           *testing.T
	pool        *pgxpool.Pool
	databaseURL string
	listener    *net.TCPListener
	stripe      *mock
	stripeURL   string

	effects chan struct{} // signals that Stripe has just moved money
	unsent  atomic.Int32  // webhooks that the checkout has not confirmed
	hooks   sync.WaitGroup
	allowed sync.Map // customer to the final statuses that its client accepts
}

// Guarantee: S6, E7.
func TestNoOrderIsWrong(t *testing.T) {
	t.Parallel()
	orders, kills := testmain.Size(40, 300), testmain.Size(2, 10)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(kills)*3*time.Minute)
	w := newWorld(ctx, t)
	w.stripe.locked(func() { w.stripe.random = rand.New(rand.NewPCG(1, 2)) })
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	process := w.start()
	for round := range kills {
		for len(w.effects) > 0 { // of the previous round
			<-w.effects
		}
		for n := orders * round / kills; n < orders*(round+1)/kills; n++ {
			clients.Go(func() { w.shop(ctx, n) })
		}
		for range 1 + round%4 { // the kill follows an effect whose response is still on its way
			select {
			case <-w.effects:
			case <-ctx.Done():
				t.Fatal("the checkout charges nothing")
			}
		}
		process.Kill()
		w.exec(`update ackafter.failed_messages set released_until = null; update ackafter.steps set released_until = null`) // as after CallTimeout
		process = w.start()
		clients.Wait()
		w.settle()
	}
	w.stripe.locked(func() { w.stripe.random = nil })
	w.exec(`update ackafter.outbox_scheduled set not_before = now()`)
	w.settle()
	unfinished := w.audit(orders)
	w.stripe.locked(func() {
		t.Logf("%d orders, %d kills, faults %v, %d unfinished", orders, kills, w.stripe.faults, unfinished)
	})
	require.Positive(t, unfinished, "some stored error should have needed an operator")

	w.resolve()
	w.settle()
	require.Zero(t, w.audit(orders))
}

func newWorld(ctx context.Context, t *testing.T) *world {
	w := &world{t: t, databaseURL: exampletest.Database(t, pgtest.URL(t)), stripe: newMock(), effects: make(chan struct{}, 10)}
	var err error
	w.pool, err = pgxpool.New(ctx, w.databaseURL)
	require.NoError(t, err)
	t.Cleanup(w.pool.Close)
	w.exec(tables)
	require.NoError(t, migrations.Apply(ctx, w.pool, migrations.Config{}))
	w.listener, err = net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = w.listener.Close() })

	w.stripe.onEffect = func(o object) {
		syncutil.Signal(w.effects)
		for range 2 {
			if o.path == intents {
				w.unsent.Add(1)
				w.hooks.Go(func() { w.notify(ctx, o) })
			}
		}
	}
	t.Cleanup(w.hooks.Wait)
	server := httptest.NewServer(w.stripe)
	t.Cleanup(server.Close)
	w.stripeURL = server.URL
	return w
}

func (w *world) start() *subprocess.Process {
	socket, err := w.listener.File()
	require.NoError(w.t, err)
	defer socket.Close()
	cmd := subprocess.Self(w.t, "CHECKOUT_STRIPE_URL="+w.stripeURL, "DATABASE_URL="+w.databaseURL, "WEBHOOK_SECRET="+webhookSecret)
	cmd.ExtraFiles = []*os.File{socket}
	return subprocess.Start(w.t, cmd)
}

func (w *world) exec(sql string, args ...any) {
	_, err := w.pool.Exec(w.t.Context(), sql, args...)
	assert.NoError(w.t, err)
}

func (w *world) strings(sql string, args ...any) []string {
	rows, _ := w.pool.Query(w.t.Context(), sql, args...)
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(w.t, err)
	return values
}

// post returns the body of a response with status 200. It retries until ctx is done.
func (w *world) post(ctx context.Context, path string, header http.Header, body []byte) (response []byte, ok bool) {
	for ; ctx.Err() == nil; syncutil.Sleep(ctx, 50*time.Millisecond) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprint("http://", w.listener.Addr(), path), bytes.NewReader(body))
		request.Header = header
		request.Close = true
		r, err := http.DefaultClient.Do(request)
		if err != nil {
			continue
		}
		response, err = io.ReadAll(r.Body)
		_ = r.Body.Close()
		if err == nil && r.StatusCode == http.StatusOK {
			return response, true
		}
	}
	return nil, false
}

func (w *world) notify(ctx context.Context, intent object) {
	defer w.unsent.Add(-1)
	kind := "payment_intent.succeeded"
	if intent.Status != "succeeded" {
		kind = "payment_intent.payment_failed"
	}
	body, _ := json.Marshal(map[string]any{"id": "evt_" + intent.ID, "object": "event", "type": kind,
		"data": map[string]any{"object": intent}})
	now := time.Now().Unix()
	mac := hmac.New(sha256.New, []byte(webhookSecret))
	fmt.Fprintf(mac, "%d.%s", now, body)
	w.post(ctx, "/stripe", http.Header{"Stripe-Signature": {fmt.Sprintf("t=%d,v1=%x", now, mac.Sum(nil))}}, body)
}

// shop is the nth customer, who places one order.
func (w *world) shop(ctx context.Context, n int) {
	customer := fmt.Sprint("cus_", n)
	call := func(ctx context.Context, path, key string) ([]byte, bool) {
		return w.post(ctx, path, http.Header{"X-Customer": {customer}, "Idempotency-Key": {key}}, nil)
	}
	response, _ := call(ctx, "/orders", "place")
	var id string
	if !assert.NoError(w.t, json.Unmarshal(response, &id)) {
		return
	}
	pay := func(ctx context.Context, card, key string) { call(ctx, "/orders/"+id+"/pay?card="+card, key) }
	impatient, cancel := context.WithTimeout(ctx, time.Duration(n%7)*20*time.Millisecond)
	defer cancel()
	allowed := []string{"shipped"}
	switch n % 10 {
	case 0:
		allowed = []string{"expired"}
	case 1, 2:
		pay(ctx, []string{"declined", "detached"}[n%2], "first card")
		pay(ctx, "succeeded", "second card")
	case 3: // the order expires while it is paid
		w.exec(`update ackafter.outbox_scheduled set not_before = now() where aggregateid = $1`, id)
		pay(ctx, "succeeded", "pay")
		allowed = []string{"shipped", "expired"}
	case 4:
		pay(impatient, "succeeded", "pay")
		allowed = []string{"shipped", "expired"}
	case 5:
		pay(ctx, "succeeded", "first click")
		pay(ctx, "succeeded", "second click")
	case 6, 7:
		pay(ctx, "succeeded", "pay")
		call(ctx, "/orders/"+id+"/refund", "first click")
		call(ctx, "/orders/"+id+"/refund", "second click")
		allowed = []string{"refunded"}
	default:
		pay(ctx, "succeeded", "pay")
	}
	w.allowed.Store(customer, allowed)
}

// stuckKeys returns the keys for which Stripe only replays an error.
func (w *world) stuckKeys() []string {
	keys := []string{}
	w.stripe.locked(func() {
		for key := range w.stripe.stuck {
			keys = append(keys, key)
		}
	})
	return keys
}

// stuckOrdersSQL takes stuckKeys.
const stuckOrdersSQL = `select convert_from(f.message_key, 'UTF8') from ackafter.failed_messages f
	join ackafter.steps s on s.scope_id = f.message_id where s.call_key = any ($1)`

// settle makes retries due at once, and waits until only the orders that need an operator have work left.
func (w *world) settle() {
	poll.Equal(w.t, "the work to finish", "", func() string {
		w.exec(`update ackafter.failed_messages set next_attempt_at = now() where message_id in (
	select message_id from ackafter.failed_messages f where next_attempt_at > now() and released_until is distinct from next_attempt_at and not exists (
		select from ackafter.steps s where s.scope_id = f.message_id and s.call_key = any ($1)) for update skip locked)`, w.stuckKeys())
		left := w.workLeft()
		if w.unsent.Load() > 0 {
			return "unsent webhooks"
		}
		return left + w.workLeft() // the last webhook may have arrived in between
	})
}

func (w *world) workLeft() string {
	return strings.Join(w.strings(`select 'event' from ackafter.outbox
	union select 'scheduled event' from ackafter.outbox_scheduled where not_before <= now()
	union select 'webhook' from ackafter.webhook_deliveries
	union select error from ackafter.failed_messages where coalesce(convert_from(message_key, 'UTF8'), '') not in (`+stuckOrdersSQL+`)`, w.stuckKeys()), "; ")
}

// audit compares each order with Stripe's records and with status, and returns how many are unfinished.
func (w *world) audit(orders int) (unfinished int) {
	t := w.t
	w.exec(`update ackafter.failed_messages set next_attempt_at = now() + interval '1 hour' where next_attempt_at is not null`)
	stuck := w.strings(stuckOrdersSQL, w.stuckKeys())
	var id, customer, state string
	var shipments, audited int
	rows, _ := w.pool.Query(t.Context(), `select id, customer, status, (select count(*) from shipments where order_id = o.id) from orders o`)
	_, err := pgx.ForEachRow(rows, []any{&id, &customer, &state, &shipments}, func() error {
		audited++
		charges, returned := w.stripe.balance(customer)
		want := map[string][]int{"charging": {0, 0, 0}, "expired": {0, 0, 0}, "paid": {1, 0, 0}, "shipped": {1, 0, 1}, "refunded": {1, 1, min(shipments, 1)}}
		assert.Equal(t, want[state], []int{charges, returned, shipments}, "charges, refunds and shipments of %s, whose order is %s", customer, state)
		if allowed, _ := w.allowed.Load(customer); !slices.Contains(stuck, id) {
			assert.Contains(t, allowed, state, customer)
		}
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, orders, audited)

	w.exec(`update ackafter.steps set started_at = started_at - interval '1 hour', busy_until = busy_until - interval '1 hour',
	finished_at = finished_at - interval '1 hour'`)
	s, err := status.Read(t.Context(), w.pool, migrations.DefaultSchema)
	require.NoError(t, err)
	assert.EqualValues(t, len(stuck), s.OpenSteps.N)
	reported := func(codes ...status.Code) bool {
		return slices.ContainsFunc(s.Findings, func(f status.Finding) bool { return slices.Contains(codes, f.Code) })
	}
	assert.Equal(t, len(stuck) > 0, reported(status.OpenSteps), "%+v", s.Findings)
	assert.Equal(t, len(stuck) > 0, reported(status.Retrying, status.RequiresAction), "%+v", s.Findings)
	assert.False(t, reported(status.Orphans, status.RequestsPending, status.EventsWaiting), "%+v", s.Findings)
	orphans, err := operator.Orphans(t.Context(), w.pool, migrations.DefaultSchema)
	require.NoError(t, err)
	assert.Empty(t, orphans.Rows)
	return len(stuck)
}

// resolve is the operator, who finds that the open steps have had no effect, and retries their messages.
func (w *world) resolve() {
	store, err := steps.New(w.pool, steps.Config{})
	require.NoError(w.t, err)
	defer store.Close()
	failed, err := failures.New(w.pool, failures.Config{})
	require.NoError(w.t, err)
	for _, step := range []string{"pay", "return"} {
		for _, id := range w.strings(`select scope_id from ackafter.steps where step = $1 and call_key = any ($2)`, step, w.stuckKeys()) {
			require.NoError(w.t, steps.Resolve(w.t.Context(), store.Of("orders", id), step, nil))
			require.NoError(w.t, failed.Retry(w.t.Context(), "orders", id))
		}
	}
}
