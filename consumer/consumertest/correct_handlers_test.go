package consumertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

type reading struct {
	Sensor string
	At     time.Time
	Value  int
}

// A key may contain the current time if that time comes from the message.
func TestKeyMayContainTheMessageTime(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup:       "create table readings (sensor text, at timestamptz, value int not null, primary key (sensor, at))",
		Messages:    consumertest.JSON(reading{"a", time.Now(), 1}, reading{"b", time.Now(), 2}),
		Except:      consumertest.AllBut("killed_after_claim"),
		DatabaseURL: pgtest.URL(t),
		Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, r reading) error {
			_, err := tx.Exec(ctx, "insert into readings values ($1, $2, $3)", r.Sensor, r.At, r.Value)
			return err
		}),
	})
}

// Limits sized for a larger production pool must not fail the test.
func TestCorrectHandlerPassesWithProductionLimits(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup:       `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`,
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		Except:      consumertest.AllBut("two_workers_one_message", "connection_cut"),
		DatabaseURL: pgtest.URL(t),
		Worker: func(consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(book), Workers: 8, MaxTransactions: 8}
		},
	})
}

// Injected kills must not exhaust a low CrashLimit.
func TestCorrectHandlerPassesWithLowCrashLimit(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		Setup: `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0);
create table refunds (id text primary key, cents int not null)`,
		Messages:    consumertest.JSON(payment{"a", 10}, payment{"a", -5}),
		Except:      consumertest.AllBut("killed_in_handler"),
		DatabaseURL: pgtest.URL(t),
		Worker: func(consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{CrashLimit: 1, Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
				if p.Cents < 0 {
					if _, err := tx.Exec(ctx, "insert into refunds values ($1, $2)", id(ctx), p.Cents); err != nil {
						return err
					}
				}
				return book(ctx, tx, p)
			})}
		},
	})
}
