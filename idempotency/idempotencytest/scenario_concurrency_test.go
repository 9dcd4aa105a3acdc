package idempotencytest_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

// attempt holds what a handler under test works with.
type attempt struct {
	idempotencytest.Env
	tx    pgx.Tx
	store *steps.Store
	body  []byte
}

const deposit = `update accounts set balance = balance + 10`

const completeAtSecondDeposit = deposit + `, completed_at = case when $1 > 0 then now() end`

func (a attempt) readThenWrite(ctx context.Context, read, write string) error {
	var balance int
	if err := a.tx.QueryRow(ctx, read).Scan(&balance); err != nil {
		return err
	}
	return inbox.ExecOne(ctx, a.tx, write, balance)
}

// later runs f after the handler has returned.
func later(ctx context.Context, f func(context.Context)) error {
	go func() {
		time.Sleep(500 * time.Millisecond)
		f(context.WithoutCancel(ctx))
	}()
	return nil
}

func (a attempt) charge(ctx context.Context, scope steps.Scope, options ...steps.Option) error {
	_, err := steps.Do(ctx, scope, "charge", func(ctx context.Context, key string) (int, error) {
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://provider.test/charges", bytes.NewReader(a.body))
		r.Header.Set("Idempotency-Key", key)
		response, err := a.HTTP.Do(r)
		if err != nil {
			return 0, err
		}
		return response.StatusCode, response.Body.Close()
	}, options...)
	return err
}

// subtleHandlers has defective handlers, and similar ones that are correct and have no report.
// The prefix "strict_" sets Case.Strict.
var subtleHandlers = map[string]struct {
	scenario, report string
	handle           func(context.Context, attempt) error
}{
	"read_then_write": {"two_requests_at_once", "select balance.*stale read", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts`, `update accounts set balance = $1 + 10`)
	}},
	"locked_read": {"two_requests_at_once", "", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts for update`, `update accounts set balance = $1 + 10`)
	}},
	"optimistic_lock": {"two_requests_at_once", "", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts`, deposit+` where balance = $1`)
	}},
	"strict_completion": {"two_requests_at_once", "completed_at.*stale read", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts`, completeAtSecondDeposit)
	}},
	"strict_locked_completion": {"two_requests_at_once", "", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts for update`, completeAtSecondDeposit)
	}},
	"completion": {"two_requests_at_once", "", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts`, completeAtSecondDeposit)
	}},
	"strict_updated_at": {"two_requests_at_once", "", func(ctx context.Context, a attempt) error {
		return a.readThenWrite(ctx, `select balance from accounts`, deposit+`, updated_at = case when $1 > 0 then now() end`)
	}},
	"late_tx": {"late_goroutine", "returns before its goroutine.*update accounts", func(ctx context.Context, a attempt) error {
		return later(ctx, func(ctx context.Context) { _, _ = a.tx.Exec(ctx, deposit) })
	}},
	"late_pool": {"late_goroutine", "outside its transaction.*update accounts", func(ctx context.Context, a attempt) error {
		return later(ctx, func(ctx context.Context) { _, _ = a.Pool.Exec(ctx, deposit) })
	}},
	"late_read": {"late_goroutine", "", func(ctx context.Context, a attempt) error {
		return later(ctx, func(ctx context.Context) { _, _ = a.Pool.Exec(ctx, `select from accounts`) })
	}},
	"awaited_goroutine": {"late_goroutine", "", func(ctx context.Context, a attempt) error {
		result := make(chan error)
		go func() { result <- inbox.ExecOne(ctx, a.tx, deposit) }()
		return <-result
	}},
	"order_without_input": {"changed_after_rollback", `"cents":10.*"cents":11.*steps.Input`, func(ctx context.Context, a attempt) error {
		return a.charge(ctx, a.store.Of("orders", "1"))
	}},
	"order_with_input": {"changed_after_rollback", "", func(ctx context.Context, a attempt) error {
		return a.charge(ctx, a.store.Of("orders", "1"), steps.Input(string(a.body)))
	}},
	// The scenario fails unless package steps rejects the changed request by itself.
	"request_without_input": {"changed_after_rollback", "", func(ctx context.Context, a attempt) error {
		return a.charge(ctx, a.store.FromContext(ctx))
	}},
}

func runSubtleCase(t *testing.T, name string) {
	handle := subtleHandlers[name].handle
	c := payCase
	c.Strict = strings.HasPrefix(name, "strict_")
	c.Setup += `; create table accounts (balance int not null, completed_at timestamptz, updated_at timestamptz); insert into accounts values (0)`
	c.Handler = func(e idempotencytest.Env) http.Handler {
		store, err := steps.New(e.Pool, steps.Config{})
		require.NoError(t, err)
		return e.Keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			pay(tx, w, r)
			if handle(r.Context(), attempt{e, tx, store, body}) != nil {
				w.WriteHeader(http.StatusConflict)
			}
		})
	}
	idempotencytest.Run(t, c)
}

func TestSubtleDefectsAreReported(t *testing.T) {
	if name := os.Getenv("ACKAFTER_TEST_DEFECT"); name != "" {
		runSubtleCase(t, name)
		return
	}
	t.Parallel()
	for name, h := range subtleHandlers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=TestSubtleDefectsAreReported/"+h.scenario)
			cmd.Env = append(os.Environ(), "ACKAFTER_TEST_DEFECT="+name, "DATABASE_URL="+pgtest.URL(t))
			output, err := cmd.CombinedOutput()
			if h.report == "" {
				require.Contains(t, string(output), "--- PASS: TestSubtleDefectsAreReported/"+h.scenario)
				return
			}
			require.Error(t, err, "%s", output)
			require.Regexp(t, "(?s)"+h.report, string(output))
		})
	}
}
