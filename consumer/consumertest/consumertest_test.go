package consumertest_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

type payment struct {
	Account string
	Cents   int
}

func book(ctx context.Context, tx pgx.Tx, p payment) error {
	_, err := tx.Exec(ctx, `update accounts set balance = balance + $2 where id = $1`, p.Account, p.Cents)
	return err
}

func TestBook(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup:       `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`,
		Handler:     consumer.JSON(book),
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		DatabaseURL: pgtest.URL(t),
	})
}

// A child process reaches the right call of Run, whatever the test's name and however many calls it makes.
func TestRunTwiceInATestWithAnOddName(t *testing.T) {
	t.Setenv("DATABASE_URL", pgtest.URL(t))
	t.Run("a/b (c)+ #1", func(t *testing.T) {
		for _, cents := range []int{1, 2} {
			consumertest.Run(t, consumertest.Case{
				Setup:    `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`,
				Handler:  consumer.JSON(book),
				Messages: consumertest.JSON(payment{"a", cents}),
				Except:   consumertest.AllBut("killed_after_ack"),
			})
		}
	})
}

// A correct handler that uses every suspicious-looking pattern must pass.
func TestCorrectHandlerWithEverything(t *testing.T) {
	t.Parallel()
	const setup = `
create table orders (
	id bigint generated always as identity primary key,
	number text unique not null,
	token uuid not null default gen_random_uuid(),
	taken_at timestamptz not null default now()
);
create table items (
	order_id bigint references orders,
	line int,
	sku text not null,
	primary key (order_id, line)
);
create table stock (sku text primary key, n int not null);
insert into stock values ('x', 100), ('y', 100);
create table mails (id uuid primary key, message_id text not null);
create view sold as select sku, count(*) from items group by sku;`
	type order struct {
		Number string
		SKUs   []string
	}
	index := func(ctx context.Context, tx pgx.Tx, o order, calls *http.Client) error {
		var id int64
		if err := tx.QueryRow(ctx, `insert into orders (number) values ($1) on conflict (number) do update set number = excluded.number returning id`,
			o.Number).Scan(&id); err != nil {
			return fmt.Errorf("order %s: %w", o.Number, err)
		}
		b := &pgx.Batch{}
		for i, sku := range o.SKUs {
			b.Queue(`insert into items values ($1, $2, $3) on conflict do nothing`, id, i, sku)
			b.Queue(`update stock set n = n - 1 where sku = $1`, sku)
		}
		if err := tx.SendBatch(ctx, b).Close(); err != nil {
			return err
		}
		m := consumer.MessageFrom(ctx)
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://shop.example/placed", strings.NewReader(o.Number))
		if err != nil {
			return err
		}
		request.Header.Set("Idempotency-Key", m.ID)
		response, err := calls.Do(request)
		if err != nil {
			return err
		}
		if err := response.Body.Close(); err != nil {
			return err
		}
		return inbox.Queue(tx, `insert into mails values (gen_random_uuid(), $1)`, m.ID)
	}
	messages := append(
		consumertest.WithKey("1", consumertest.JSON(order{"1", []string{"x", "y"}}, order{"1", []string{"x"}})...),
		consumertest.JSON(order{"2", []string{"y"}}, "no order")...)
	variants := map[string]func(*consumer.Config[pgx.Tx]){
		"one by one": func(*consumer.Config[pgx.Tx]) {},
		"in batches": func(c *consumer.Config[pgx.Tx]) { c.MaxBatch, c.Workers = 10, 3 },
		"as a batch": func(c *consumer.Config[pgx.Tx]) {
			one := c.Handler
			c.Handler = nil
			c.Batch = consumer.BatchHandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, ms []*consumer.Message) error {
				for _, m := range ms {
					if err := one.Handle(ctx, tx, m); err != nil {
						return consumer.Blame(m, err)
					}
				}
				return nil
			})
		},
	}
	for i, name := range slices.Sorted(maps.Keys(variants)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			consumertest.Run(t, consumertest.Case{
				Setup: setup,
				Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
					c := consumer.Config[pgx.Tx]{Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, o order) error {
						return index(ctx, tx, o, e.HTTP)
					})}
					variants[name](&c)
					return c
				},
				Messages:    messages,
				Except:      consumertest.AllButShare(i, len(variants)),
				Refused:     []string{"message-4"},
				HTTP:        http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }),
				DatabaseURL: pgtest.URL(t),
			})
		})
	}
}

// The second message commits while the process is killed at the first. It must still be tested at
// each of its own crash points.
func TestEachConcurrentSampleReachesItsCrashPoints(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup: `
create table entries (n int);
create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(0.2); return null; end';
create constraint trigger slow after insert on entries deferrable initially deferred for each row when (new.n = 2) execute function slow();`,
		Worker: func(consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{Workers: 2, Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, n int) error {
				if n == 1 {
					if _, err := tx.Exec(ctx, "select pg_sleep(0.1)"); err != nil {
						return err
					}
				}
				_, err := tx.Exec(ctx, "insert into entries values ($1)", n)
				return err
			})}
		},
		Messages:    consumertest.JSON(1, 2),
		Except:      consumertest.AllBut("killed_in_handler", "killed_before_commit", "killed_before_ack"),
		DatabaseURL: pgtest.URL(t),
	})
}

// The lock timeout occurs while a batch of statements is being prepared.
func TestHandlerThatOnlyQueues(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup: "create table accounts (id text, balance int); insert into accounts values ('a', 0)",
		Handler: consumer.JSON(func(_ context.Context, tx pgx.Tx, p payment) error {
			return inbox.Queue(tx, "update accounts set balance = balance + $2 where id = $1", p.Account, p.Cents)
		}),
		Messages:    consumertest.JSON(payment{"a", 1}),
		Except:      consumertest.AllBut("lock_wait", "sql_error", "two_messages_at_once"),
		DatabaseURL: pgtest.URL(t),
	})
}

func TestOwnStateAndMigrations(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Migrate: func(ctx context.Context, pool *pgxpool.Pool) error {
			_, err := pool.Exec(ctx, "create table accounts (id text, balance int, token text)")
			return err
		},
		Setup: "insert into accounts values ('a', 0)",
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
			_, err := tx.Exec(ctx, "update accounts set balance = balance + $2, token = random()::text where id = $1", p.Account, p.Cents)
			return err
		}),
		Messages: consumertest.JSON(payment{"a", 1}),
		Except:   consumertest.AllBut("two_messages_at_once", "serialization_failure"),
		State: func(ctx context.Context, pool *pgxpool.Pool) ([]string, error) {
			rows, _ := pool.Query(ctx, "select id || ': ' || balance from accounts")
			return pgx.CollectRows(rows, pgx.RowTo[string])
		},
		Inbox:       inbox.Config{Isolation: pgx.Serializable},
		DatabaseURL: pgtest.URL(t),
	})
}

// An ignored table may be written outside the transaction, and excepted faults are skipped.
func TestIgnoredTablesAndFaults(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup: "create table accounts (id text, balance int); insert into accounts values ('a', 0); create table attempts (id text)",
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
				_, err := e.Pool.Exec(ctx, "insert into attempts values ($1)", consumer.MessageFrom(ctx).ID)
				if err != nil {
					return err
				}
				_, err = tx.Exec(ctx, "update accounts set balance = $2 where id = $1", p.Account, p.Cents) // the last one wins
				return err
			})}
		},
		Messages:    consumertest.JSON(payment{"a", 1}, payment{"a", 2}),
		Ignore:      []string{"attempts"},
		Except:      append(consumertest.AllBut("handler_error"), "reordered_across_keys"),
		DatabaseURL: pgtest.URL(t),
	})
}

// Adapter-specific fields reach the handler, also in child processes.
func TestMessagesOfBrokers(t *testing.T) {
	for name, c := range map[string]struct {
		id       consumer.IDFunc
		key      func(*consumer.Message) string
		messages []*consumer.Message
	}{
		"rabbitmq": {nil, func(m *consumer.Message) string { return m.Raw.(*amqp.Delivery).AppId }, []*consumer.Message{
			rabbitmq.NewMessage(amqp.Delivery{MessageId: "1", AppId: "a"}),
			rabbitmq.NewMessage(amqp.Delivery{MessageId: "2", AppId: "b"}),
		}},
		"kafka": {consumer.PositionID, func(m *consumer.Message) string { return fmt.Sprint(m.Raw.(*kafka.Record).Offset) }, []*consumer.Message{
			kafka.NewMessage(kafkago.Message{Topic: "t", Offset: 7}),
			kafka.NewMessage(kafkago.Message{Topic: "t", Offset: 8}),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			consumertest.Run(t, consumertest.Case{
				Setup: "create table seen (id text primary key, of text)",
				Worker: func(consumertest.Env) consumer.Config[pgx.Tx] {
					return consumer.Config[pgx.Tx]{
						MessageID: c.id,
						Handler: consumer.HandlerFunc[pgx.Tx](func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
							_, err := tx.Exec(ctx, "insert into seen values ($1, $2)", m.ID, c.key(m))
							return err
						}),
					}
				},
				Messages:    c.messages,
				Except:      consumertest.AllBut("killed_before_ack", "stream_replayed"),
				DatabaseURL: pgtest.URL(t),
			})
		})
	}
}
