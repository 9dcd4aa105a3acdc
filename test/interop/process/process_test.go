package process

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"go.uber.org/fx"
	"golang.org/x/sync/errgroup"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

func withErrgroup(app *ackafter.App) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return app.Run(ctx) })
	group.Go(func() error { return serveAPI(ctx) }) // returns when ctx is canceled
	return group.Wait()
}

func serveAPI(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func runApp(lifecycle fx.Lifecycle, shutdowner fx.Shutdowner, app *ackafter.App) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	start := func() {
		go func() {
			result <- app.Run(ctx)
			_ = shutdowner.Shutdown() // in case Run has failed
		}()
	}
	stop := func() error {
		defer app.Close()
		cancel()
		return <-result
	}
	lifecycle.Append(fx.StartStopHook(start, stop))
}

func withFx(app *ackafter.App) error {
	fx.New(fx.Supply(app), fx.Invoke(runApp), fx.StopTimeout(30*time.Second)).Run()
	return nil
}

var hosts = map[string]func(*ackafter.App) error{
	"errgroup": withErrgroup,
	"fx":       withFx,
	"none":     func(app *ackafter.App) error { return app.Run(context.Background()) },
}

func TestMain(m *testing.M) {
	host, isChild := hosts[os.Getenv("HOST")]
	if !isChild {
		os.Exit(m.Run())
	}
	if err := service(host); err != nil {
		log.Fatal(err)
	}
}

// service handles one message, whose handler returns only once the app is stopping.
func service(host func(*ackafter.App) error) error {
	app, err := ackafter.Open(context.Background(), ackafter.Config{
		DatabaseURL: os.Getenv("DATABASE_URL"), Schema: os.Getenv("SCHEMA"), Keep: time.Hour, SkipSignalHandling: true,
	})
	if err != nil {
		return err
	}
	stopping := make(chan struct{})
	app.Add(component(func(ctx context.Context) error {
		defer close(stopping)
		if os.Getenv("FAIL") != "" {
			return errors.New("the component has failed")
		}
		return serveAPI(ctx)
	}))
	broker := memory.New()
	broker.Publish(&consumer.Message{ID: "payment"})
	app.Consume(ackafter.Consumer{Name: "billing", Source: broker, Handler: consumer.HandlerFunc[pgx.Tx](
		func(context.Context, pgx.Tx, *consumer.Message) error {
			fmt.Println("the handler is running")
			<-stopping
			return nil
		})})
	return host(app)
}

type component func(context.Context) error

func (c component) Run(ctx context.Context) error { return c(ctx) }

func start(t *testing.T, environment ...string) (*subprocess.Process, *pgtest.DB) {
	db := pgtest.New(t)
	return subprocess.Start(t, subprocess.Self(t, append(environment, "DATABASE_URL="+pgtest.URL(t), "SCHEMA="+db.Schema)...)), db
}

func TestSignalEndsTheProcessAfterTheHandler(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"errgroup", "fx"} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			process, db := start(t, "HOST="+host)
			process.AwaitOutput("the handler is running")
			process.Stop()
			require.Equal(t, 1, db.Int(t, "select count(*) from %s.processed_messages"))
		})
	}
}

func TestFailureOfTheAppEndsTheProcess(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"errgroup", "fx"} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			process, _ := start(t, "HOST="+host, "FAIL=true")
			require.Equal(t, 1, process.ExitCode())
			require.Contains(t, process.Output(), "the component has failed")
		})
	}
}

func TestAppLeavesTheSignalToTheProgram(t *testing.T) {
	t.Parallel()
	process, _ := start(t, "HOST=none")
	process.AwaitOutput("the handler is running")
	process.Signal(syscall.SIGTERM)
	require.Equal(t, -1, process.ExitCode(), "the signal has its default effect")
}

func TestDocsShowTheTestedCode(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("process_test.go")
	require.NoError(t, err)
	page, err := os.ReadFile("../../../docs/recipes.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "## Running beside other servers")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(section, -1)
	require.Len(t, blocks, 2)
	for _, block := range blocks {
		require.Contains(t, strings.ReplaceAll(string(source), "\t", ""), strings.ReplaceAll(block[1], "\t", ""))
	}
}
