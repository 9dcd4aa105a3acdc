package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// The variables that make the test binary run cachingService.
const (
	cachingSchemaVariable = "ACKAFTER_E2E_CACHING_SCHEMA"
	cachingQueueVariable  = "ACKAFTER_E2E_CACHING_QUEUE"
)

// cachingService stores orders, and prints each change of its cache and counter. Each run of the handler
// has its own token, so a change that was rolled back cannot pass for that of a later attempt.
func cachingService(schema string) error {
	ctx := context.Background()
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: schema, Keep: 30 * 24 * time.Hour, SkipMigrations: true})
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var counter int
	store := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		token := rand.Text()
		if _, err := tx.Exec(ctx, "insert into "+schema+".orders values ($1, $2)", m.ID, token); err != nil {
			return err
		}
		return inbox.AfterCommit(ctx, func(context.Context) {
			mu.Lock()
			defer mu.Unlock()
			counter++
			log.Printf("cached %s, counted %d", token, counter)
		})
	}
	app.Consume(ackafter.Consumer{
		Name: subscriber, Source: rabbitmq.Queue(os.Getenv("AMQP_URL"), os.Getenv(cachingQueueVariable)), Handler: consumer.HandlerFunc[pgx.Tx](store),
		Workers: 4, MaxBatch: 3, Unordered: true,
		Configure: func(c *consumer.Config[pgx.Tx]) {
			c.Attempts = 1000
			c.CrashLimit = 1000
			c.Retry = consumer.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}
			c.Probe = c.Retry
		},
	})
	return app.Run(ctx)
}

// Every seventh commit of an order is rejected, and every thirty-first loses its connection.
const failingOrders = `create table %s.orders (id text, token text);
create sequence %s.commits;
create function %s.fail() returns trigger language plpgsql as $$
declare
	n bigint := nextval('%s.commits');
begin
	if mod(n, 31) = 0 then
		perform pg_terminate_backend(pg_backend_pid()), pg_sleep(10);
	elsif mod(n, 7) = 0 then
		raise exception 'injected commit failure';
	end if;
	return null;
end $$;
create constraint trigger fail after insert on %s.orders initially deferred for each row execute function %s.fail()`

func TestCacheAndCounterShowOnlyCommittedChanges(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.db.MustExec(t, failingOrders)
	const ordersPerRound = 40
	kills := testmain.Size(4, 30)
	change := regexp.MustCompile(`cached (\w+), counted (\d+)\n`)
	var tokens []string
	for round := range kills + 1 {
		for i := range ordersPerRound {
			id := fmt.Sprint(round, "-", i)
			fx.q.send(id, id)
		}
		p := subprocess.Start(t, subprocess.Self(t, cachingSchemaVariable+"="+fx.db.Schema, cachingQueueVariable+"="+fx.q.name,
			"DATABASE_URL="+fx.databaseURL, "AMQP_URL="+fx.q.url))
		if round < kills {
			p.AwaitOutput("counted 10\n")
			p.Kill()
		} else {
			p.Await("all orders are stored", func() bool {
				return fx.db.Int(t, "select count(distinct id) from %s.orders") == (kills+1)*ordersPerRound
			})
			p.Stop()
		}
		for i, shown := range change.FindAllStringSubmatch(p.Output(), -1) {
			require.Equal(t, strconv.Itoa(i+1), shown[2], "the counter")
			tokens = append(tokens, shown[1])
		}
	}

	rows := fx.db.Int(t, "select count(*) from %s.orders")
	require.Equal(t, (kills+1)*ordersPerRound, rows)
	require.Len(t, tokens, fx.db.Int(t, "select count(*) from %s.orders where token = any ($1)", tokens), "each change has its own row")
	require.Greater(t, len(tokens), rows/2, "only a crash or a lost connection skips a change")
	t.Logf("%d kills, %d commits of an order tried, %d rows, %d changes shown", kills, fx.db.Int(t, "select last_value from %s.commits"), rows, len(tokens))
}
