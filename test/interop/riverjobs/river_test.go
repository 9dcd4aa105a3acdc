package riverjobs

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

type receipt struct{ Order string }

func (receipt) Kind() string { return "receipt" }

type riverComponent struct{ client *river.Client[pgx.Tx] }

func (r riverComponent) Run(ctx context.Context) error {
	if err := r.client.Start(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	<-ctx.Done()
	return r.client.Stop(context.WithoutCancel(ctx)) // lets running jobs finish
}

func register(app *ackafter.App, source consumer.Source, riverConfig *river.Config) error {
	client, err := river.NewClient(riverpgxv5.New(app.Pool()), riverConfig)
	if err != nil {
		return err
	}
	app.Add(riverComponent{client})
	sendReceipt := func(ctx context.Context, tx pgx.Tx, r receipt) error {
		_, err := client.InsertTx(ctx, tx, r, nil)
		return err
	}
	app.Consume(ackafter.Consumer{Name: "receipts", Source: source, Handler: consumer.JSON(sendReceipt)})
	return nil
}

// rejectOrder makes the commit of one order fail after its handler has inserted the job.
const rejectOrder = `create function reject() returns trigger language plpgsql as 'begin raise ''rejected''; end';
create constraint trigger reject after insert on river_job deferrable initially deferred
for each row when (new.args ->> 'Order' = 'rejected') execute function reject()`

func TestEachMessageThatCommitsHasOneJob(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	quiet := slog.New(slog.DiscardHandler)
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: exampletest.Database(t, pgtest.URL(t)), Keep: time.Hour, Logger: quiet})
	require.NoError(t, err)
	defer app.Close()
	migrator, err := rivermigrate.New(riverpgxv5.New(app.Pool()), &rivermigrate.Config{Logger: quiet})
	require.NoError(t, err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	require.NoError(t, err)
	_, err = app.Pool().Exec(ctx, rejectOrder)
	require.NoError(t, err)

	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[receipt]) error { return nil }))
	source := memory.New()
	for _, order := range []string{"a", "b", "a", "rejected", "b"} {
		source.Publish(&consumer.Message{ID: order, Key: []byte(order), Body: []byte(`{"Order": "` + order + `"}`)})
	}
	require.NoError(t, register(app, source, &river.Config{
		Queues:  map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 2}},
		Workers: workers,
		Logger:  quiet,
	}))
	running, stop := context.WithTimeout(ctx, time.Minute)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer stop()
	parts.Go(func() { assert.NoError(t, app.Run(running)) })
	require.NoError(t, source.Drained(running))

	var orders []string
	var done bool
	poll.Until(t, "River has worked the jobs", func() bool {
		const sql = `select array_agg(args ->> 'Order'), coalesce(bool_and(state = 'completed'), false) from river_job`
		return app.Pool().QueryRow(ctx, sql).Scan(&orders, &done) == nil && done
	})
	require.ElementsMatch(t, []string{"a", "b"}, orders)
}

func TestDocsShowTheTestedCode(t *testing.T) {
	t.Parallel()
	source, sourceErr := os.ReadFile("river_test.go")
	page, pageErr := os.ReadFile("../../../docs/recipes.md")
	require.NoError(t, errors.Join(sourceErr, pageErr))
	_, section, _ := strings.Cut(string(page), "## River beside the app")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(section, -1)
	require.Len(t, blocks, 2)
	for _, block := range blocks {
		require.Contains(t, strings.ReplaceAll(string(source), "\t", ""), strings.ReplaceAll(block[1], "\t", ""))
	}
}
