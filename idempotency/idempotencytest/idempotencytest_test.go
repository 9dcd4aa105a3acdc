package idempotencytest_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/idempotency/idempotencytest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCorrectHandlerWithAnEventAndAStep(t *testing.T) {
	t.Parallel()
	var charges atomic.Int32
	var events []outbox.Event
	c := payCase
	c.DatabaseURL, c.Config.Timeline = pgtest.URL(t), true
	c.Events = func(_ *testing.T, got []outbox.Event) { events = got }
	c.Handler = func(e idempotencytest.Env) http.Handler {
		store, err := steps.New(e.Pool, steps.Config{})
		require.NoError(t, err)
		return e.Keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
			ctx := r.Context()
			id, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(context.Context, string) (int32, error) { return charges.Add(1), nil })
			if err != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			assert.NoError(t, outbox.Write(ctx, tx, outbox.Event{Topic: "paid"}))
			pay(tx, w, r)
			w.Header().Set("Set-Cookie", "a=b")
			fmt.Fprint(w, id)
		})
	}
	idempotencytest.Run(t, c)
	require.Len(t, events, 1)
	require.EqualValues(t, 7, charges.Load(), "once in each of two baselines and five scenarios")
}

// defective returns payCase with the named defect.
func defective(defect string) idempotencytest.Case {
	c := payCase
	c.Handler = func(e idempotencytest.Env) http.Handler {
		var once sync.Once
		return http.HandlerFunc(func(outer http.ResponseWriter, r *http.Request) {
			e.Keys.Handle("pay", func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
				switch pay(tx, w, r); defect {
				case "pool":
					_, _ = e.Pool.Exec(r.Context(), `insert into payments default values`)
				case "memory":
					once.Do(func() { _ = outbox.Write(r.Context(), tx, outbox.Event{Topic: "paid"}) })
				case "writer":
					fmt.Fprint(outer, "paid")
				}
			}).ServeHTTP(outer, r)
		})
	}
	switch defect {
	case "route":
		c.Handler = func(idempotencytest.Env) http.Handler { return http.NotFoundHandler() }
	case "tenant":
		c.Config.Tenant = func(*http.Request) string { return rand.Text() }
	case "fingerprint":
		c.Config.Fingerprint = func(*http.Request, []byte) []byte { return nil }
		c.Changed = func() *http.Request { return httptest.NewRequest("POST", "/payments", nil) }
	}
	return c
}

func TestDefectsAreReported(t *testing.T) {
	if defect := os.Getenv("ACKAFTER_TEST_DEFECT"); defect != "" {
		idempotencytest.Run(t, defective(defect))
		return
	}
	t.Parallel()
	for defect, want := range map[string]struct{ scenarios, report string }{
		"route":       {"", "stored no key.*404"},
		"pool":        {"", "writes outside its transaction.*insert into payments"},
		"memory":      {"commit_refused", "ackafter_events.*-  paid"},
		"writer":      {"(equal_replay|commit_refused)", "must get the same response.*success that was rolled back"},
		"tenant":      {"(lost_response|race)", "/lost_response.*payments.*/race.*payments"},
		"fingerprint": {"changed_payload", "was not rejected"},
	} {
		t.Run(defect, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=TestDefectsAreReported/"+want.scenarios)
			cmd.Env = append(os.Environ(), "ACKAFTER_TEST_DEFECT="+defect, "DATABASE_URL="+pgtest.URL(t))
			output, err := cmd.CombinedOutput()
			require.Error(t, err)
			require.Regexp(t, "(?s)"+want.report, string(output))
		})
	}
}
