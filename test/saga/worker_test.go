package saga

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/keyclient"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

var actions = []string{"reserve", "charge", "ship"}

func isMessage(order int) bool     { return order%2 == 0 }
func scopedByOrder(order int) bool { return order%4 < 2 }

// settings are what the test passes to a worker process.
type settings struct {
	Schema, Provider string
	Orders           int
	Seed             uint64
}

// shop is the application. Workers and the operator's job share its code.
type shop struct {
	settings
	store *steps.Store

	mu     sync.Mutex
	random *rand.Rand
}

func newShop(pool *pgxpool.Pool, s settings) (*shop, error) {
	store, err := steps.New(pool, steps.Config{Schema: s.Schema, CallTimeout: time.Second, SettleTime: 100 * time.Millisecond,
		DatabaseTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	return &shop{settings: s, store: store, random: rand.New(rand.NewPCG(s.Seed, 1))}, err
}

func (s *shop) oneIn(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n) == 0
}

// call is an SDK that tries twice, and reports only the last try. It often cannot connect.
func (s *shop) call(ctx context.Context, order, action, key string) (err error) {
	client := http.Client{Transport: &keyclient.Transport{Header: "Request-Key", Attempts: 1, Base: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if s.oneIn(4) {
				return nil, errors.New("connection refused")
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}}
	deadline, _ := ctx.Deadline()
	url := fmt.Sprintf("%s?order=%s&action=%s&deadline=%d", s.Provider, order, action, deadline.UnixNano())
	for range 2 {
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
		r.Header.Set("Request-Key", key)
		var response *http.Response
		response, err = client.Do(r)
		if err == nil {
			err = keyclient.Check(response)
			_ = response.Body.Close()
			break
		}
	}
	return err
}

func (s *shop) find(ctx context.Context, key string) (bool, error) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, s.Provider+"?find="+key, nil)
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return false, err
	}
	return response.StatusCode == http.StatusOK, response.Body.Close()
}

// lookup finds a step's result, which is the number of its order.
func (s *shop) lookup(order string) steps.Option {
	return steps.Lookup(func(ctx context.Context, key string) (string, bool, error) {
		found, err := s.find(ctx, key)
		return order, found, err
	})
}

func (s *shop) undo(ctx context.Context, scope steps.Scope, action string, options ...steps.Option) error {
	return steps.Undo(ctx, scope, action, func(ctx context.Context, key, order string) error {
		return s.call(ctx, order, "undo-"+action, key)
	}, append(options, steps.UndoLookup(s.find))...)
}

var errBug = errors.New("the handler has failed after its steps")

func (s *shop) handle(ctx context.Context, tx pgx.Tx, order string) (err error) {
	number, _ := strconv.Atoi(order)
	scope := s.store.FromContext(ctx)
	if scopedByOrder(number) {
		scope = s.store.Of("orders", order)
	}
	var decided bool
	err = tx.QueryRow(ctx, `select exists (select from `+s.Schema+`.orders where id = $1)`, number).Scan(&decided)
	if err != nil || decided {
		return err
	}
	if s.oneIn(20) { // the order has expired, whatever earlier attempts have done
		return s.decide(ctx, tx, number, false)
	}
	for _, action := range actions {
		_, err = steps.Do(ctx, scope, action, func(ctx context.Context, key string) (string, error) {
			return order, s.call(ctx, order, action, key)
		}, s.lookup(order))
		if err != nil {
			break
		}
	}
	shipped := err == nil
	if errors.Is(err, steps.ErrRefused) || errors.Is(err, steps.ErrUndone) {
		for _, action := range slices.Backward(actions) {
			err = s.undo(ctx, scope, action, s.lookup(order))
			if err != nil {
				break
			}
		}
	}
	if err != nil {
		return err
	}
	if s.oneIn(3) {
		return consumer.Permanent(errBug)
	}
	return s.decide(ctx, tx, number, shipped)
}

func (s *shop) decide(ctx context.Context, tx pgx.Tx, order int, shipped bool) error {
	_, err := tx.Exec(ctx, `insert into `+s.Schema+`.orders values ($1, $2)`, order, shipped)
	return err
}

// serve sometimes stores an error response: 402 with the handler's changes, and 410 without them.
func (s *shop) serve(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	switch err := s.handle(r.Context(), tx, r.FormValue("order")); {
	case err != nil && s.oneIn(6):
		w.WriteHeader(http.StatusGone)
	case err != nil:
		w.WriteHeader(http.StatusInternalServerError)
	case s.oneIn(2):
		w.WriteHeader(http.StatusPaymentRequired)
	}
}

// work serves requests on the inherited listener and consumes all messages, until the test is gone.
func work(cfg settings) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	s, shopErr := newShop(pool, cfg)
	in, inboxErr := inbox.NewWithConfig(pool, inbox.Config{Schema: cfg.Schema})
	keys, keysErr := idempotency.New(pool, idempotency.Config{
		Schema: cfg.Schema,
		Tenant: func(*http.Request) string { return "alice" },
		Commit: func(status int) bool { return status == http.StatusPaymentRequired },
		Keep:   func(status int) bool { return status == http.StatusGone },
	})
	listener, listenErr := net.FileListener(os.NewFile(3, "listener"))
	if err := errors.Join(shopErr, inboxErr, keysErr, listenErr); err != nil {
		return err
	}
	go func() { _ = http.Serve(listener, keys.Handle("order", s.serve)) }()
	broker := memory.New()
	for order := range cfg.Orders {
		if isMessage(order) {
			broker.Publish(&consumer.Message{ID: fmt.Sprint("message-", order), Body: []byte(strconv.Itoa(order))})
		}
	}
	runner, err := consumer.New(consumer.Config[pgx.Tx]{
		Subscriber: "shop", Source: broker, Inbox: in, Attempts: 20, Retry: consumer.Backoff{Max: 20 * time.Millisecond},
		// Quick attempts keep a call with an unknown outcome in flight. This delay outlasts CallTimeout and SettleTime.
		RetryLater: []time.Duration{2 * time.Second},
		Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			return s.handle(ctx, tx, string(m.Body))
		}),
	})
	if err != nil {
		return err
	}
	return runner.Run(ctx)
}
