package steps_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/idempotency/keyclient"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

var errRateLimit = errors.New("the provider's rate limit is exceeded")

// limitedClient calls a provider without idempotency keys, and handles a 429 as the manual says.
type limitedClient struct {
	url       string
	transport http.RoundTripper
	keyHeader string // carries the step's key, unless it is empty
}

// newLimitedClient starts a provider that responds with the status in the request's path.
func newLimitedClient(t *testing.T) limitedClient {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
		w.WriteHeader(status)
	}))
	t.Cleanup(server.Close)
	return limitedClient{url: server.URL, transport: server.Client().Transport}
}

// gets returns a call that makes a request for each status, and reports only the last.
func (c limitedClient) gets(statuses ...int) call {
	return func(ctx context.Context, key string) (_ string, err error) {
		for _, status := range statuses {
			err = c.send(ctx, status, key)
		}
		return "ch_1", err
	}
}

func (c limitedClient) send(ctx context.Context, status int, key string) error {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/"+strconv.Itoa(status), nil)
	if c.keyHeader != "" {
		r.Header.Set(c.keyHeader, key)
	}
	response, err := c.transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusTooManyRequests {
		return steps.NotSent(consumer.Postpone(time.Millisecond, time.Hour, errRateLimit))
	}
	return keyclient.Check(response)
}

// Guarantee: S2.
func TestRateLimitWithoutKeys(t *testing.T) {
	run := orders(t)
	client := newLimitedClient(t)
	loginServer := newLimitedClient(t)
	isRepeated := func(o *order, first call) {
		o.ErrorIs(o.do(first, steps.WithoutKeys()), errRateLimit)
		o.requireState("unsent", 1, 0)
		o.NoError(o.do(client.gets(200), steps.WithoutKeys()))
		o.requireState("done", 2, 0)
	}
	run("the only request", func(o *order) {
		isRepeated(o, client.gets(429))
	})
	run("login before the step", func(o *order) {
		o.NoError(client.send(o.t.Context(), 200, ""))
		isRepeated(o, client.gets(429))
	})
	run("login on another host", func(o *order) {
		isRepeated(o, func(ctx context.Context, key string) (string, error) {
			o.NoError(loginServer.send(ctx, 200, ""))
			return client.gets(429)(ctx, key)
		})
	})

	withKey := client
	withKey.keyHeader = "X-Request-Id"
	withKeyclient := client
	withKeyclient.transport = &keyclient.Transport{Base: client.transport, Attempts: 1}
	for name, first := range map[string]call{
		"login on the same host":  client.gets(200, 429), // which looks like a call that has had an effect
		"retry after a 502":       client.gets(502, 429),
		"retry after another 429": client.gets(429, 429),
		"key in a header":         withKey.gets(429),
		"keyclient":               withKeyclient.gets(429),
		"no mark":                 fails(consumer.Postpone(time.Second, time.Hour, errRateLimit)),
	} {
		run(name, func(o *order) {
			o.ErrorIs(o.do(first, steps.WithoutKeys()), steps.ErrUncertain)
			o.Error(o.do(client.gets(200), steps.WithoutKeys()))
			o.requireState("started", 1, 0)
		})
	}
}

func TestRateLimitInAStepUsesNoAttempt(t *testing.T) {
	run := orders(t)
	client := newLimitedClient(t)
	run("without keys", func(o *order) {
		in, err := inbox.NewWithConfig(o.db.Pool, inbox.Config{Schema: o.db.Schema})
		o.NoError(err)
		broker := memory.New()
		broker.Publish(&consumer.Message{ID: o.id, Body: []byte("{}")})
		ctx, stop := context.WithTimeout(o.t.Context(), time.Minute)
		defer stop()
		var attempts atomic.Int64
		runner, err := consumer.New(consumer.Config[pgx.Tx]{
			Subscriber: "billing",
			Source:     broker,
			Inbox:      in,
			Attempts:   1,
			RetryLater: []time.Duration{}, // so that one attempt that counts would be the last
			RetryPoll:  10 * time.Millisecond,
			Logger:     slog.New(slog.DiscardHandler),
			OnSetAside: func(context.Context, consumer.Failure) { stop() },
			Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, _ pgx.Tx, _ *consumer.Message) error {
				if attempts.Add(1) <= 2 {
					return o.doIn(ctx, o.scope, client.gets(429), steps.WithoutKeys())
				}
				defer stop()
				return o.doIn(ctx, o.scope, client.gets(200), steps.WithoutKeys())
			}),
		})
		o.NoError(err)
		o.NoError(runner.Run(ctx))
		o.requireState("done", 3, 0)
	})
}
