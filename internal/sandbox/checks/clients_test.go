package checks_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/steps"
)

// postTo returns the response of a host, whatever its status.
func (s shop) postTo(ctx context.Context, host, key string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+host+"/"+s.name, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Idempotency-Key", key)
	return s.client.Do(r)
}

func (s shop) sendTo(ctx context.Context, host, key string) error {
	response, err := s.postTo(ctx, host, key)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return status(response.StatusCode)
	}
	return nil
}

func TestSharedBreakerStaysClosedWithoutStrict(t *testing.T) {
	var inARow atomic.Int32
	guarded := pair{name: "guarded", handle: func(ctx context.Context, s shop) error {
		return s.do(ctx, func(ctx context.Context, key string) error {
			if inARow.Add(1) > 2 {
				return errors.New("the circuit breaker is open")
			}
			err := s.send(ctx, key)
			if err == nil {
				inARow.Store(0)
			}
			return err
		}, s.lookup(false))
	}}
	userTest(t, consumerFaults, func() {
		consumertest.Run(t, consumerCase(t, wrong, []pair{guarded}, "a", "b", "c")) // without Strict
		require.Zero(t, inARow.Load())
	}).require(t, true)
}

func TestOnlyAnUnusualHostIsAFallback(t *testing.T) {
	both := pair{name: "both", handle: func(ctx context.Context, s shop) error {
		return s.do(ctx, func(ctx context.Context, key string) error {
			return errors.Join(s.sendTo(ctx, "crm.test", key), s.sendTo(ctx, "erp.test", key))
		})
	}}
	other := pair{name: "other", handle: func(ctx context.Context, s shop) error {
		return s.do(ctx, func(ctx context.Context, key string) error {
			if s.sendTo(ctx, "bank.test", key) == nil {
				return nil
			}
			return s.sendTo(ctx, "other.test", key)
		})
	}}
	userTest(t, "/fault/provider_response_lost", func() {
		consumertest.Run(t, consumerCase(t, wrong, []pair{both, other}, "a"))
	}).require(t, true, "fallback:other")
}

// At some providers, 409 means "sold out" or "exists already". Accepting that must not accept other statuses.
func TestConflictHasItsOwnWarning(t *testing.T) {
	soldOut := pair{name: "seat", handle: func(ctx context.Context, s shop) error {
		err := s.do(ctx, func(ctx context.Context, key string) error {
			err := s.send(ctx, key)
			if errors.Is(err, status(http.StatusConflict)) {
				return steps.Refuse(err)
			}
			return err
		})
		if errors.Is(err, steps.ErrRefused) {
			return nil
		}
		return err
	}}
	exists := pair{name: "account", handle: func(ctx context.Context, s shop) error {
		s.wrong = true
		return s.do(ctx, s.misreading(s.send, status(http.StatusConflict), func(error) error { return nil }))
	}}
	userTest(t, "/fault/provider_error", func() {
		consumertest.Run(t, consumerCase(t, right, []pair{soldOut, exists}, "a"))
	}).require(t, false, "conflict:seat")
}

func TestIgnoredStatusIsFoundAlthoughTheResultHasAStatus(t *testing.T) {
	unchecked := pair{name: "unchecked", handle: func(ctx context.Context, s shop) error {
		return s.do(ctx, func(ctx context.Context, key string) error {
			response, err := s.postTo(ctx, "bank.test", key)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			return json.NewDecoder(response.Body).Decode(&struct{ ID, Status string }{})
		})
	}}
	userTest(t, "/fault/provider_error", func() {
		c := consumerCase(t, right, []pair{unchecked}, "a")
		c.HTTP = nil
		consumertest.Run(t, c)
	}).require(t, false, "false_success:unchecked")
}

// contextTransport is the remedy for an SDK that takes no context.
type contextTransport func(*http.Request) (*http.Response, error)

func (f contextTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// withoutContext sends a request like such an SDK. Only the right handler has the transport.
var withoutContext = []pair{{"sms", `without a key.*transport that sets\s+that context`, func(ctx context.Context, s shop) error {
	return s.do(ctx, func(ctx context.Context, key string) error {
		next := s.client.Transport
		sdk := s
		sdk.client = either(s, s.client, &http.Client{Transport: contextTransport(func(r *http.Request) (*http.Response, error) {
			return next.RoundTrip(r.WithContext(ctx))
		})})
		return sdk.sendWithoutKey(context.Background(), key)
	}, steps.WithoutKeys())
}}}

func TestReportAdvisesATransportForAnSDKWithoutContexts(t *testing.T) {
	userTest(t, noFaults, func() {
		consumertest.Run(t, consumerCase(t, wrong, withoutContext, "a"))
	}).requireMistakes(t, withoutContext)
}

func TestSDKWithThatTransportPasses(t *testing.T) {
	userTest(t, consumerFaults, func() {
		consumertest.Run(t, consumerCase(t, right, withoutContext, "a"))
	}).require(t, true)
}

func TestClientThatReadsTheStatusFromTheBodyPasses(t *testing.T) {
	sms := pair{name: "sms", handle: func(ctx context.Context, s shop) error {
		return s.do(ctx, func(ctx context.Context, _ string) error {
			response, err := s.postTo(ctx, "sms.test", "")
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
			var failure struct{ Status status }
			if err := json.NewDecoder(response.Body).Decode(&failure); err != nil {
				return err
			}
			if failure.Status == http.StatusTooManyRequests {
				return steps.NotSent(failure.Status)
			}
			return failure.Status
		}, steps.WithoutKeys())
	}}
	userTest(t, "/fault/provider_error", func() {
		consumertest.Run(t, consumerCase(t, right, []pair{sms}, "a"))
	}).require(t, true)
}
