package checks_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

const tables = `create table orders (id text primary key); create table notes (text text)`

// shop is what a handler under test works with.
type shop struct {
	wrong bool   // the handler makes its mistake
	name  string // of the handler, and so of its step, its topic and the path of its requests
	order string

	tx     pgx.Tx
	pool   *pgxpool.Pool
	client *http.Client
	store  *steps.Store
}

// either returns the value of the wrong or of the right handler.
func either[T any](s shop, wrong, right T) T {
	if s.wrong {
		return wrong
	}
	return right
}

// bank is a mock that fails the test for a request that only a fault causes.
func bank(t *testing.T) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/declined"):
			w.WriteHeader(http.StatusPaymentRequired)
		case strings.HasSuffix(r.URL.Path, "/unexpected"):
			t.Errorf("the mock has got %s", r.URL)
		}
	})
}

type status int

func (s status) Error() string { return fmt.Sprint("status ", int(s)) }

// in returns s for another step and path.
func (s shop) in(part string) shop {
	s.name += "/" + part
	return s
}

// post sends the order, and pairs of further names and values. It marks a decline and a rate limit.
func (s shop) post(ctx context.Context, key string, pairs ...string) error {
	form := url.Values{"order": {s.order}}
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://bank.test/"+s.name, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Idempotency-Key", key)
	response, err := s.client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch code := response.StatusCode; code {
	case http.StatusOK:
		return nil
	case http.StatusPaymentRequired:
		return steps.Refuse(status(code))
	case http.StatusTooManyRequests:
		return steps.NotSent(status(code))
	default:
		return status(code)
	}
}

type call = func(ctx context.Context, key string) error

func (s shop) send(ctx context.Context, key string) error { return s.post(ctx, key) }

func (s shop) sendWithoutKey(ctx context.Context, _ string) error { return s.post(ctx, "") }

func (s shop) doIn(ctx context.Context, scope steps.Scope, f call, options ...steps.Option) error {
	options = append(options, steps.ReplaysRefusals())
	_, err := steps.Do(ctx, scope, s.name, func(ctx context.Context, key string) (bool, error) { return true, f(ctx, key) }, options...)
	return err
}

func (s shop) do(ctx context.Context, f call, options ...steps.Option) error {
	return s.doIn(ctx, s.store.FromContext(ctx), f, options...)
}

// charge is a correct step.
func (s shop) charge(ctx context.Context) error { return s.do(ctx, s.send) }

func (s shop) undo(ctx context.Context, scope steps.Scope, f call) error {
	return steps.Undo(ctx, scope, s.name, func(ctx context.Context, key string, _ bool) error { return f(ctx, key) })
}

// saga charges, is declined in its second step, and calls compensate.
func (s shop) saga(ctx context.Context, compensate func() error) error {
	err := s.charge(ctx)
	if err == nil {
		err = s.in("declined").charge(ctx)
	}
	if errors.Is(err, steps.ErrRefused) || errors.Is(err, steps.ErrUndone) {
		return compensate()
	}
	return err
}

// misreading returns f, except that the wrong handler passes the given failure through mistake.
func (s shop) misreading(f call, failure error, mistake func(error) error) call {
	return func(ctx context.Context, key string) error {
		err := f(ctx, key)
		if s.wrong && errors.Is(err, failure) {
			return mistake(failure)
		}
		return err
	}
}

func (s shop) write(ctx context.Context, e outbox.Event) error {
	e.Topic = s.name
	return outbox.Write(ctx, s.tx, e)
}

func (s shop) exec(ctx context.Context, sql string) error {
	_, err := s.tx.Exec(ctx, sql)
	return err
}

// once calls handle unless the order is known, as after a double click.
func (s shop) once(ctx context.Context, handle func(context.Context, shop) error) error {
	tag, err := s.tx.Exec(ctx, `insert into orders values ($1) on conflict do nothing`, s.order)
	if err != nil || tag.RowsAffected() == 0 {
		return err
	}
	return handle(ctx, s)
}
