//go:build unix

package promises

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

func TestOneEffectPerRequest(t *testing.T) {
	t.Parallel()
	for _, at := range handlerPoints {
		run(t, "killed "+string(at), func(t *testing.T, f *fixture) { requestKilledAt(t, f, at) })
	}
	run(t, "failed transactions", requestTransactionsFail)
	run(t, "failed handlers", requestHandlersFail)
	run(t, "unconfirmed commit", requestCommitIsUnconfirmed)
	run(t, "lost response", lostResponse)
	run(t, "concurrent repeat", concurrentRepeat)
	run(t, "same key elsewhere", sameKeyElsewhere)
	run(t, "late repeat", lateRepeat)
	runInCallStyles(t, "request sends a command", requestSendsCommand)
}

// ordering sends the body of each request as a command, whose handler books it.
func ordering(app *ackafter.App, s settings) error {
	keys, err := app.Keys(idempotency.Config{Tenant: func(r *http.Request) string { return r.Header.Get("Tenant") }, DatabaseTimeout: poll.Timeout})
	if err != nil {
		return err
	}
	orders := &command.Queue{Name: localDestination}
	pay := orders.Command("pay", func(order string) string { return order })
	app.Consume(s.consumer(app, app.Local(orders.Name), orders.Handler(nil, pay.Handle(book)).Handle))
	return s.serve(app, keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || pay.Send(r.Context(), tx, string(body)+" paid") != nil || book(r.Context(), tx, string(body)) != nil {
			http.Error(w, "not paid", http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusCreated)
	}))
}

// A request fails at its commit. Its repeat commits, and the worker is killed when the command has made its call.
func requestSendsCommand(t *testing.T, f *fixture) {
	pay := payFor(t, f.useHTTP(), "order-1")
	f.once(disconnect, atCommit, "order-1")
	booking := f.once(hang, inHandler, "order-1 paid")
	worker := f.start("ordering")
	require.Equal(t, http.StatusServiceUnavailable, pay().status)
	f.expectPaid(pay)
	booking.await()
	f.kill(worker)
	booking.abort()

	f.start("ordering")
	f.expectPaid(pay)
	f.awaitEmpty("outbox")
	f.ledger.expect("order-1", "order-1 paid")
}

// checkout books the body of each request, and responds with a new receipt. The header Bug makes it fail afterwards.
func checkout(app *ackafter.App, s settings) error {
	keys, err := app.Keys(idempotency.Config{Tenant: func(r *http.Request) string { return r.Header.Get("Tenant") }, DatabaseTimeout: poll.Timeout})
	if err != nil {
		return err
	}
	handle := func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || book(r.Context(), tx, string(body)) != nil {
			http.Error(w, "not paid", http.StatusInternalServerError)
			return
		}
		if bug := bugs[r.Header.Get("Bug")]; bug != nil && bug(r.Context(), tx) != nil {
			http.Error(w, "not paid", http.StatusBadRequest)
			return
		}
		w.Header().Set("Location", "/receipts/"+rand.Text())
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, rand.Text())
	}
	mux := http.NewServeMux()
	mux.Handle("/", keys.Handle("pay", handle))
	mux.Handle("/refund", keys.Handle("refund", handle))
	return s.serve(app, mux)
}

func requestHeader(tenant, key string) http.Header {
	return http.Header{"Tenant": {tenant}, "Idempotency-Key": {key}}
}

// payFor returns a function that sends Alice's request for an order, which is its key and its body.
func payFor(t *testing.T, url, order string) func() response {
	return func() response { return post(t.Context(), url, requestHeader("alice", order), order) }
}

// expectPaid repeats a request until it succeeds, and requires the same response for another repeat.
func (f *fixture) expectPaid(pay func() response) {
	f.t.Helper()
	first := f.untilAvailable(pay)
	require.Equal(f.t, http.StatusCreated, first.status, first)
	require.Equal(f.t, first, f.untilAvailable(pay))
}

// A worker is killed during a request, and the client repeats it.
func requestKilledAt(t *testing.T, f *fixture, at point) {
	pay := payFor(t, f.useHTTP(), "order-1")
	request := f.always(hang, at, "order-1")
	worker := f.start("checkout")
	first := f.inBackground(pay)
	request.await()
	f.kill(worker)
	request.abort()
	require.NotEqual(t, http.StatusCreated, receive(t, "the response", first).status)

	f.start("checkout")
	f.expectPaid(pay)
	f.ledger.expect("order-1")
}

// Each request meets another error of the database, at another point. It gets an error, and its repeat succeeds.
func requestTransactionsFail(t *testing.T, f *fixture) {
	url := f.useHTTP()
	f.start("checkout")
	var orders []string
	for _, at := range handlerPoints {
		for _, do := range []action{fail, deadlock, disconnect} {
			order := fmt.Sprint("order-", len(orders))
			pay := payFor(t, url, order)
			problem := f.always(do, at, order)
			require.GreaterOrEqual(t, pay().status, http.StatusInternalServerError, "%s %s", do, at)
			problem.end()
			f.expectPaid(pay)
			orders = append(orders, order)
		}
	}
	f.ledger.expect(orders...)
}

// A handler fails after its change, which rolls back and leaves the key free.
func requestHandlersFail(t *testing.T, f *fixture) {
	url := f.useHTTP()
	f.start("checkout")
	for _, bug := range []string{"error", "panic", "ignored SQL error", "QueueOne"} {
		header := requestHeader("alice", "order-1")
		header.Set("Bug", bug)
		res := post(t.Context(), url, header, "order-1")
		require.True(t, res.err != nil || res.status >= http.StatusBadRequest, "%s: %v", bug, res)
		require.Empty(t, f.ledger.entries(), bug)
	}
	f.expectPaid(payFor(t, url, "order-1"))
	f.ledger.expect("order-1")
}

// A commit succeeds, but the worker never gets PostgreSQL's response.
func requestCommitIsUnconfirmed(t *testing.T, f *fixture) {
	database := f.useDatabaseProxy()
	pay := payFor(t, f.useHTTP(), "order-1")
	commit := f.always(hang, atCommit, "order-1")
	f.start("checkout")
	first := f.inBackground(pay)
	f.loseResponse(database, commit, "order-1")
	require.Contains(t, []int{http.StatusCreated, http.StatusServiceUnavailable}, receive(t, "the response", first).status)

	f.expectPaid(pay)
	f.ledger.expect("order-1")
}

// The response to a request is lost, its worker is killed, and the client repeats the request.
func lostResponse(t *testing.T, f *fixture) {
	url := f.useHTTP()
	worker := f.start("checkout")
	network, unreliableURL := faultproxy.InFrontOf(t, url)
	network.CutBefore(faultproxy.Reply, "201 Created")
	require.Error(t, f.untilAvailable(payFor(t, unreliableURL, "order-1")).err)
	f.kill(worker)
	f.ledger.expect("order-1")

	f.start("checkout")
	f.expectPaid(payFor(t, url, "order-1"))
	f.ledger.expect("order-1")
}

// Repeats reach another replica while the first request runs. One gives up, and one waits for the commit.
func concurrentRepeat(t *testing.T, f *fixture) {
	pay := payFor(t, f.useHTTP(), "order-1")
	f.start("checkout")
	repeat := payFor(t, f.useHTTP(), "order-1")
	f.start("checkout")
	handler := f.once(hang, inHandler, "order-1")
	first := f.inBackground(pay)
	handler.await()
	require.Equal(t, http.StatusConflict, repeat().status)

	claim := f.always(onlyCount, beforeHandler, "order-1")
	second := f.inBackground(repeat)
	claim.await()
	handler.end()
	original := receive(t, "the first response", first)
	if res := receive(t, "the second response", second); res.status != http.StatusConflict { // a busy machine can exceed its wait
		require.Equal(t, original, res)
	}
	f.ledger.expect("order-1")
}

// Another tenant or operation can use the same key. Another request of the same tenant and operation cannot.
func sameKeyElsewhere(t *testing.T, f *fixture) {
	url := f.useHTTP()
	f.start("checkout")
	send := func(path, tenant, body string) func() response {
		return func() response { return post(t.Context(), url+path, requestHeader(tenant, "order-1"), body) }
	}
	first := f.untilAvailable(send("/", "alice", `{"cents": 1}`))
	f.expectPaid(send("/", "bob", "bob paid"))
	f.expectPaid(send("/refund", "alice", "alice refunded"))
	require.Equal(t, http.StatusUnprocessableEntity, f.untilAvailable(send("/", "alice", `{"cents": 2}`)).status)
	require.Equal(t, http.StatusUnprocessableEntity, f.untilAvailable(send("/other", "alice", `{"cents": 1}`)).status)
	require.Equal(t, first, f.untilAvailable(send("/", "alice", `{"cents": 1}`)))
	f.ledger.expect(`{"cents": 1}`, "bob paid", "alice refunded")
}

// After 89 days, the cleaner has deleted a request's response, but its key is still remembered.
func lateRepeat(t *testing.T, f *fixture) {
	f.settings.CleanerInterval = 200 * time.Millisecond
	url := f.useHTTP()
	f.start("checkout")
	f.expectPaid(payFor(t, url, "order-1"))
	f.age(2*day, "api_idempotency", "created_at", "expires_at", "key_expires_at")
	f.expectPaid(payFor(t, url, "order-2"))
	f.age(89*day, "api_idempotency", "created_at", "expires_at", "key_expires_at")
	poll.Until(t, "the older key expires", func() bool { return f.count("api_idempotency") < 2 })

	require.Equal(t, http.StatusGone, f.untilAvailable(payFor(t, url, "order-2")).status)
	f.ledger.expect("order-1", "order-2")
}
