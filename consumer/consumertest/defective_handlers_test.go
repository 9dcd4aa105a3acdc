package consumertest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

// wrongVariable names the handler that TestWrong tests.
const wrongVariable = "ACKAFTER_TEST_WRONG"

// TestWrong tests a defective handler and fails. Other tests run it in a child process and read its report.
func TestWrong(t *testing.T) {
	name := os.Getenv(wrongVariable)
	if name == "" {
		return
	}
	if c, ok := invalidCases[name]; ok {
		consumertest.Run(t, c)
		return
	}
	consumertest.Run(t, wrong[name].Case)
}

// invalidCases fail validation or setup.
var invalidCases = map[string]consumertest.Case{
	"nothing at all": {},
	"no id": {
		Messages: []*consumer.Message{kafka.NewMessage(kafkago.Message{Topic: "t"})},
		Handler:  consumer.HandlerFunc[pgx.Tx](func(context.Context, pgx.Tx, *consumer.Message) error { return nil }),
	},
}

const ledger = `create table ledger (id text primary key, account text not null, cents int not null);
create table accounts (id text primary key, balance bigint not null);
insert into accounts values ('a', 0)`

type wrongHandler struct {
	consumertest.Case
	want []string // what the report says
}

// faults returns what "go test -run" needs to try only the faults that the report names.
func (w wrongHandler) faults() string {
	var names []string
	for _, want := range w.want {
		if name, ok := strings.CutPrefix(want, "fault/"); ok {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return "" // the baseline run finds it
	}
	return "/^fault$/^(" + strings.Join(names, "|") + ")$"
}

// handler returns a Case for a payment handler that needs an Env.
func handler(setup string, build func(consumertest.Env) func(context.Context, pgx.Tx, payment) error) consumertest.Case {
	return consumertest.Case{
		Setup:       setup,
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		DatabaseURL: os.Getenv("DATABASE_URL"),
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(build(e))}
		},
	}
}

func plain(setup string, handle func(context.Context, pgx.Tx, payment) error) consumertest.Case {
	return handler(setup, func(consumertest.Env) func(context.Context, pgx.Tx, payment) error { return handle })
}

func id(ctx context.Context) string { return consumer.MessageFrom(ctx).ID }

// pays returns a Case whose handler calls a service with the given idempotency key.
func pays(key func(context.Context) string) consumertest.Case {
	return handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
		return func(ctx context.Context, tx pgx.Tx, p payment) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://bank.example/pay", strings.NewReader(p.Account))
			if err != nil {
				return err
			}
			if key := key(ctx); key != "" {
				request.Header.Set("Idempotency-Key", key)
			}
			response, err := e.HTTP.Do(request)
			if err != nil {
				return err
			}
			_ = response.Body.Close()
			_, err = tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
			return err
		}
	})
}

var errPlain = errors.New("no such account")

var wrong = map[string]wrongHandler{
	"missing Input": {
		changedCharge(http.MethodPost, func(payment) []steps.Option { return nil }),
		[]string{"fault/changed_after_rollback", "cents=9000", "steps.Input"},
	},
	"missing Input of a PUT": {
		changedCharge(http.MethodPut, func(payment) []steps.Option { return nil }),
		[]string{"fault/changed_after_rollback", "cents=9000", "steps.Input"},
	},
	"pool": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, _ pgx.Tx, p payment) error {
				_, err := e.Pool.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
				return err
			}
		}),
		[]string{"the handler writes outside its transaction", "update accounts set balance", "Use tx"},
	},
	"clock in a key": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", fmt.Sprint(time.Now().Unix(), p.Cents), p.Account, p.Cents)
			return err
		}),
		[]string{"the key ledger.id holds the time at which the handler ran", "not from time.Now"},
	},
	"day in a key": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", fmt.Sprint(time.Now().Format("20060102-"), p.Cents), p.Account, p.Cents)
			return err
		}),
		[]string{"the key ledger.id holds the day on which the handler ran", "after midnight"},
	},
	"chance in a key": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "insert into ledger select (1000000000 * random())::int, $1, $2", p.Account, p.Cents)
			return err
		}),
		[]string{"the key ledger.id holds a random value"},
	},
	"check, then insert": {
		plain("create table accounts (id text, balance bigint not null)", func(ctx context.Context, tx pgx.Tx, p payment) error {
			var exists bool
			if err := tx.QueryRow(ctx, "select exists (select from accounts where id = $1)", p.Account).Scan(&exists); err != nil {
				return err
			}
			if !exists {
				if _, err := tx.Exec(ctx, "insert into accounts values ($1, 0)", p.Account); err != nil {
					return err
				}
			}
			_, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
			return err
		}),
		[]string{"fault/two_messages_at_once", "select exists", "insert into accounts", "on conflict"},
	},
	"read, then write": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			var balance int
			if err := tx.QueryRow(ctx, "select balance from accounts where id = $1", p.Account).Scan(&balance); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, balance+p.Cents)
			return err
		}),
		[]string{"fault/two_messages_at_once", "select balance", "for update"},
	},
	"lost update behind a business ID": {
		withBusinessID("select balance from accounts"),
		[]string{"fault/two_messages_at_once", "when message-2 was handled"},
	},
	"lost update beside updated_at": {
		upsert("coalesce((select balance from accounts where id = $1), 0)"),
		[]string{"fault/two_messages_at_once", "id  balance\n"},
	},
	"soft delete without a lock": {
		lastCard(""),
		[]string{"fault/two_messages_at_once", "deleted_at", "<not null>"},
	},
	"completion without a lock": {
		lastParcel(""),
		[]string{"fault/two_messages_at_once", "completed_at"},
	},
	"time lost in a retry": {
		lostTime(),
		[]string{"fault/handler_error", "paid_at"},
	},
	"running balance without a lock": {
		withTenWorkers(runningBalance(""), 4),
		[]string{"fault/two_messages_at_once", "balance_after"},
	},
	"variable that workers share": {
		sharedVariable(),
		[]string{"fault/two_messages_at_once", "Config.Workers"},
	},
	"shared variable that violates a constraint": {
		sharedVariableWithUniqueRows(),
		[]string{"fault/two_messages_at_once", "Config.Workers"},
	},
	"sum that outlives a batch": {
		leakingBatch(),
		[]string{"fault/sql_error", "+  a   4"},
	},
	"order in batches": {
		withTenWorkers(orderVersions(anyVersionSQL), 4),
		[]string{"fault/reordered_across_keys", "version"},
	},
	"write inside a step": { // package steps cannot see it in an SQL function
		handler(ledger+`; create function book(text, bigint) returns void language sql
			as 'update accounts set balance = balance + $2 where id = $1'`, func(e consumertest.Env) handleFunc {
			store, err := steps.New(e.Pool, steps.Config{})
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				if err != nil {
					return err
				}
				_, err := steps.Do(ctx, store.FromContext(ctx), "charge", func(ctx context.Context, _ string) (bool, error) {
					_, err := tx.Exec(ctx, `select book($1, $2)`, p.Account, p.Cents)
					return true, err
				})
				return err
			}
		}),
		[]string{"fault/handler_error", "-  a   15", "+  a   0", "a write inside a step's function"},
	},
	"read over several lines, then write": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			var balance int
			if err := tx.QueryRow(ctx, "select\n\tbalance\nfrom accounts\nwhere id = $1", p.Account).Scan(&balance); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, balance+p.Cents)
			return err
		}),
		[]string{"fault/two_messages_at_once", "for update"},
	},
	"read through the pool, then write": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				var balance int
				if err := e.Pool.QueryRow(ctx, "select balance from accounts where id = $1", p.Account).Scan(&balance); err != nil {
					return err
				}
				_, err := tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, balance+p.Cents)
				return err
			}
		}),
		[]string{"fault/two_messages_at_once", "select balance", "for update"},
	},
	"sum within an update": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			if _, err := tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "update accounts set balance = (select sum(cents) from ledger where account = $1) where id = $1", p.Account)
			return err
		}),
		[]string{"fault/two_messages_at_once", "select sum", "for update"},
	},
	"read, then write, in a function of the database": {
		plain(ledger+`;
create function pay(account text, cents int) returns void language plpgsql as $$
declare
	old bigint := (select balance from accounts where id = account);
begin
	update accounts set balance = old + cents where id = account;
end $$`, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "select pay($1, $2)", p.Account, p.Cents)
			return err
		}),
		[]string{"fault/two_messages_at_once", "select pay", "for update"},
	},
	"swallowed error": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, _ = tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
			return nil
		}),
		[]string{"fault/sql_error", "the handler returned nil", "insert into ledger", "Return the error"},
	},
	"swallowed error in a savepoint": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_ = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
				return err
			})
			_, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
			return err
		}),
		[]string{"fault/sql_error", "-  message-1", "only the error that is expected"},
	},
	"goroutine": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			go func() {
				time.Sleep(10 * time.Millisecond)
				_, _ = tx.Exec(ctx, "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
			}()
			return nil
		}),
		[]string{"the handler returns before its goroutine has finished", "insert into ledger", "(through tx)", "defective_handlers_test.go:", "errgroup"},
	},
	"goroutine with a pool": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				go func() {
					_, _ = e.Pool.Exec(context.WithoutCancel(ctx), "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
				}()
				return nil
			}
		}),
		[]string{"the handler returns before its goroutine has finished", "insert into ledger", "(through a pool)", "defective_handlers_test.go:"},
	},
	"goroutine with a pool and no context": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				id := id(ctx)
				go func() {
					_, _ = e.Pool.Exec(context.Background(), "insert into ledger values ($1, $2, $3)", id, p.Account, p.Cents)
				}()
				return book(ctx, tx, p)
			}
		}),
		[]string{"the handler returns before its goroutine has finished", "insert into ledger", "(through a pool)", "defective_handlers_test.go:"},
	},
	"goroutine beside a slow statement": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				go func() {
					_, _ = e.Pool.Exec(context.WithoutCancel(ctx), "insert into ledger values ($1, $2, $3)", id(ctx), p.Account, p.Cents)
				}()
				_, err := tx.Exec(ctx, "select pg_sleep(0.3)")
				return err
			}
		}),
		[]string{"the handler returns before its goroutine has finished", "insert into ledger", "(through a pool)", "defective_handlers_test.go:"},
	},
	"event lost after a rollback": {
		withEnv(func(consumertest.Env) handleFunc {
			var sent sync.Once
			return func(ctx context.Context, tx pgx.Tx, _ payment) (err error) {
				sent.Do(func() { err = outbox.Write(ctx, tx, outbox.Event{Topic: "booked"}) })
				return err
			}
		}),
		[]string{"fault/handler_error", "ackafter_events", "-  booked"},
	},
	"event in another transaction": {
		withEnv(func(e consumertest.Env) handleFunc {
			return func(ctx context.Context, _ pgx.Tx, _ payment) error {
				return pgx.BeginFunc(ctx, e.Pool, func(tx pgx.Tx) error {
					return outbox.Writer{Schema: e.Schema}.Write(ctx, tx, outbox.Event{Topic: "booked"})
				})
			}
		}),
		[]string{"writes events outside its transaction"},
	},
	"step with a new scope in each attempt": {
		withEnv(func(e consumertest.Env) handleFunc {
			store, _ := steps.New(e.Pool, steps.Config{})
			return func(ctx context.Context, _ pgx.Tx, _ payment) error {
				return charge(ctx, e, store.Of("billing", rand.Text()))
			}
		}),
		[]string{"fault/handler_error", "ackafter_steps", "+  billing"},
	},
	"memory": {
		handler(ledger, func(consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			seen := map[string]bool{}
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				if seen[id(ctx)] {
					return nil
				}
				seen[id(ctx)] = true
				_, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
				return err
			}
		}),
		[]string{"fault/handler_error", "fault/commit_refused", "state that survives a rollback"},
	},
	"sum in memory": {
		handler(ledger, func(consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			sum := 0
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				sum += p.Cents
				_, err := tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, sum)
				return err
			}
		}),
		[]string{"fault/killed_after_ack", "fault/killed_before_ack", "The process lost its in-memory state"},
	},
	"failure noted through the pool": {
		handler(ledger, func(e consumertest.Env) func(context.Context, pgx.Tx, payment) error {
			return func(ctx context.Context, tx pgx.Tx, p payment) error {
				_, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
				if err != nil {
					_, _ = e.Pool.Exec(ctx, "insert into ledger values ($1, $2, 0)", rand.Text(), err.Error())
				}
				return err
			}
		}),
		[]string{"fault/sql_error", "These writes bypassed tx", "insert into ledger"},
	},
	"permanent": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
			return consumer.Permanent(err)
		}),
		[]string{"fault/sql_error", "message-1 was set aside: permanent", "consumer.Permanent"},
	},
	"order": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, p.Cents)
			return err
		}),
		[]string{"fault/reordered_across_keys", "WithKey", "to one topic"},
	},
	"order within a key of an unordered consumer": {
		lastVersionWins(true),
		[]string{"fault/reordered_across_keys", "orders", "not Unordered"},
	},
	"order of postponed messages": {
		orderVersions(anyVersionSQL),
		[]string{"fault/reordered_across_keys", "orders", "version"},
	},
	"postponed message that blocks its key": {
		blockedOrder(),
		[]string{"fault/reordered_across_keys", "message-1 was set aside", "to one topic"},
	},
	"batch of which one message is handled": {
		func() consumertest.Case {
			c := plain(ledger, book)
			c.Worker = func(consumertest.Env) consumer.Config[pgx.Tx] {
				return consumer.Config[pgx.Tx]{Batch: consumer.BatchHandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
					return consumer.JSON(book).Handle(ctx, tx, ms[0])
				})}
			}
			return c
		}(),
		[]string{"several messages in one transaction", "-  a   15", "HandleBatch"},
	},
	"call without a key": {
		pays(func(context.Context) string { return "" }),
		[]string{"the handler calls a service without a key", "POST https://bank.example/pay", "Idempotency-Key"},
	},
	"call with a random key": {
		pays(func(context.Context) string { return rand.Text() }),
		[]string{"the handler calls a service with a key that changes between attempts"},
	},
	"fails anyway": {
		plain(ledger, func(context.Context, pgx.Tx, payment) error { return errPlain }),
		[]string{"the handler fails without any fault, on message-1", errPlain.Error(), "Case.Refused"},
	},
	"panics": {
		plain(ledger, func(context.Context, pgx.Tx, payment) error { panic(errPlain) }),
		[]string{"the handler fails without any fault, on message-1", "panic: " + errPlain.Error(), "panic({", "init.func"},
	},
	"hangs": {
		func() consumertest.Case {
			c := plain(ledger, func(context.Context, pgx.Tx, payment) error { select {} })
			c.Timeout = 10 * time.Second // the worker must reach the handler, even on a busy machine
			return c
		}(),
		[]string{"not all messages were settled within 10s (Case.Timeout)", "The handler of message-1 has not returned", "select (no cases)", "defective_handlers_test.go:"},
	},
	"does nothing": {
		plain(ledger, func(context.Context, pgx.Tx, payment) error { return nil }),
		[]string{"the handler changes nothing"},
	},
	"nothing through tx": {
		func() consumertest.Case {
			handled := 0
			c := plain(ledger, func(context.Context, pgx.Tx, payment) error {
				handled++
				return nil
			})
			c.State = func(context.Context, *pgxpool.Pool) ([]string, error) { return []string{fmt.Sprint(handled)}, nil }
			return c
		}(),
		[]string{"the handler sends nothing through tx"},
	},
	"chance in a column": {
		plain(ledger, func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "insert into ledger values ($1, $2, 1000000 * random())", id(ctx), p.Account)
			return err
		}),
		[]string{"ledger.cents differs from run to run", "Case.Ignore"},
	},
}

func TestDefectiveHandlersAreReported(t *testing.T) {
	t.Parallel()
	url := pgtest.URL(t)
	program, err := os.Executable()
	require.NoError(t, err)
	for name, w := range wrong {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestWrong$"+w.faults())
			cmd.Env = append(os.Environ(), wrongVariable+"="+name, "DATABASE_URL="+url)
			output, err := cmd.CombinedOutput()
			defer func() {
				if t.Failed() {
					t.Logf("%s", output)
				}
			}()
			require.Error(t, err, "the handler passes")
			for _, want := range w.want {
				require.Contains(t, string(output), want)
			}
			if slices.Contains(w.want, "fault/two_messages_at_once") {
				require.NotContains(t, string(output), "Case.Ignore", "that would hide the race")
				require.NotContains(t, string(output), "TooEarly", "that prevents no race")
			}
			if name != "hangs" {
				require.Contains(t, string(output), "go test -count=1 -run '^TestWrong$")
			}
		})
	}
}

// All errors in a Case are reported together, with remedies.
func TestInvalidCaseReportsAllErrors(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	require.NoError(t, err)
	for name, want := range map[string][]string{
		"nothing at all": {
			"Case.Messages: must not be empty", "Case.Handler or Case.Worker is required", "Case.Setup or Case.Migrate is required",
			"no database: set Case.DatabaseURL or the environment variable DATABASE_URL", "docker run", "export DATABASE_URL=",
		},
		"no id": {"Case.Messages: a message from an adapter has no ID", "use Worker"},
	} {
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestWrong$", "-test.short") // which lets TestMain pass
		cmd.Env = append(os.Environ(), wrongVariable+"="+name, "DATABASE_URL=")
		output, err := cmd.CombinedOutput()
		require.Error(t, err)
		for _, text := range want {
			require.Contains(t, string(output), text)
		}
	}
}
