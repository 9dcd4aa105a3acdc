package docs

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/outbox"
)

// blocksOf returns the code blocks in one language of a section of a page.
func blocksOf(t *testing.T, path, heading, language string) (blocks []string) {
	t.Helper()
	_, section, found := strings.Cut(page(t, path), "\n## "+heading+"\n")
	require.True(t, found, heading)
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

const tables = `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`

// register stands for the function with which a program's main registers its consumers and publishers.
func register(app *ackafter.App, payments consumer.Source, publisher brokers.Publisher) {
	app.Publish(publisher)
	app.Consume(ackafter.Consumer{Name: "billing", Source: payments, Handler: consumer.JSON(
		func(ctx context.Context, tx pgx.Tx, p struct{ Cents int }) error {
			if err := inbox.ExecOne(ctx, tx, `update accounts set balance = balance + $1`, p.Cents); err != nil {
				return err
			}
			return outbox.Write(ctx, tx, outbox.Event{Topic: "receipts", Body: fmt.Appendf(nil, `{"cents": %d}`, p.Cents)})
		})})
}

func wholeApp(t *testing.T) {
	schema := "test_" + strings.ToLower(rand.Text())
	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL: os.Getenv("DATABASE_URL"), Keep: 30 * 24 * time.Hour, Schema: schema, SkipSignalHandling: true,
		ConfigurePool: func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = schema },
	})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	t.Cleanup(func() { _, _ = app.Pool().Exec(context.Background(), "drop schema "+schema+" cascade") })
	_, err = app.Pool().Exec(t.Context(), tables) // creates your own tables
	require.NoError(t, err)

	payments, events, received := memory.New(), memory.New(), make(chan string, 100)
	register(app, payments, memory.NewPublisher(events)) // as in your main function, but with this source and publisher
	app.Consume(ackafter.Consumer{Name: "test", Source: events, Handler: consumer.HandlerFunc[pgx.Tx](
		func(_ context.Context, _ pgx.Tx, m *consumer.Message) error {
			received <- m.Topic + " " + string(m.Body)
			return nil
		})})
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, app.Run(t.Context())) })
	t.Cleanup(running.Wait)

	payments.Publish(&consumer.Message{ID: "p1", Key: []byte("a"), Time: time.Now(), Body: []byte(`{"account": "a", "cents": 10}`)})
	consumertest.Inbox{DB: app.Pool(), Schema: schema, Subscriber: "billing"}.RequireProcessed(t, "p1")
	select {
	case event := <-received:
		require.Equal(t, `receipts {"cents": 10}`, event)
	case <-time.After(30 * time.Second):
		t.Fatal("the app has published no event")
	}
}

func TestWholeAppAsInTheManual(t *testing.T) {
	t.Setenv("DATABASE_URL", pgtest.URL(t))
	block := blocksOf(t, "docs/testing.md", "Testing a whole app", "go")[0]
	require.Contains(t, strings.ReplaceAll(page(t, "test/docs/app_test.go"), "\t", ""), strings.ReplaceAll(block, "\t", ""))
	require.LessOrEqual(t, strings.Count(block, "\n"), 30)
	wholeApp(t)
}

func TestRemovingTheLibrary(t *testing.T) {
	t.Parallel()
	own := pgtest.New(t) // its schema stands for that of the user's tables
	own.MustExec(t, "create table %s.ledger (id text)")
	schema := own.Schema + "_library"
	t.Cleanup(func() { own.MustExec(t, "drop schema if exists "+schema+" cascade") })
	scripts := blocksOf(t, "docs/recipes.md", "Removing the library", "sql")
	require.Len(t, scripts, 2)
	rename := strings.NewReplacer("ackafter", schema, "your_processed_ids", own.Schema+".your_processed_ids")
	unfinished := func() (n int) {
		require.NoError(t, own.QueryRow(t.Context(), rename.Replace(scripts[0])).Scan(&n))
		return n
	}
	run := func(register func(*ackafter.App), done func() bool) {
		app, err := ackafter.Open(t.Context(), ackafter.Config{DatabaseURL: pgtest.URL(t), Schema: schema, Keep: time.Hour})
		require.NoError(t, err)
		defer app.Close()
		register(app)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { assert.NoError(t, app.Run(ctx)) })
		poll.Until(t, "the app has done its work", done)
	}

	payments := memory.New()
	payments.Publish(&consumer.Message{ID: "booked"}, &consumer.Message{ID: "failed"})
	billing := ackafter.Consumer{Name: "billing", Source: payments, Handler: consumer.HandlerFunc[pgx.Tx](
		func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
			if m.ID == "failed" {
				return consumer.Permanent(assert.AnError)
			}
			if err := inbox.ExecOne(ctx, tx, own.SQL("insert into %s.ledger values ($1)"), m.ID); err != nil {
				return err
			}
			return outbox.Write(ctx, tx, outbox.Event{Topic: "booked"})
		})}
	run(func(app *ackafter.App) { app.Consume(billing) }, func() bool { return unfinished() == 2 })
	own.MustExec(t, "delete from "+schema+".failed_messages") // as if an operator had discarded it
	run(func(app *ackafter.App) { app.Publish(memory.NewPublisher(memory.New())) }, func() bool { return unfinished() == 0 })

	_, err := own.Exec(t.Context(), rename.Replace(scripts[1]))
	require.NoError(t, err)
	require.Zero(t, own.Int(t, "select count(*) from pg_namespace where nspname = $1", schema))
	require.Equal(t, 1, own.Int(t, "select count(*) from %s.ledger"))
	require.Equal(t, 1, own.Int(t, `with claimed as (insert into %s.your_processed_ids values ('billing', 'booked'), ('billing', 'new')
		on conflict do nothing returning 1) select count(*) from claimed`), "the user's own worker recognizes the duplicate")
}
