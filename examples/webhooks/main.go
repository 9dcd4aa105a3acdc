// Webhooks shows that a webhook takes effect once. A provider on loopback delivers each event up
// to five times, out of order and among forgeries, while receiver and worker are killed with
// SIGKILL. Then the ledger is audited.
// It is a drill: for your own service, start from docs/requests.md#receiving-webhooks.
//
//	go run ./examples/webhooks [-events 2000] [-kills 20]
//
// Without DATABASE_URL it starts a PostgreSQL of its own. It leaves no tables behind.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/examples/internal/local"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/webhook"
)

func main() {
	if role := child.Role(); role != "" {
		log.Fatal(service(context.Background(), role))
	}
	events := flag.Int("events", 2000, "how many events the provider has")
	kills := flag.Int("kills", 20, "how often receiver or worker is killed")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Stdout, *events, *kills); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out io.Writer, events, kills int) error {
	if events < 1 || events > 100_000 || kills < 0 || kills > 200 {
		return errors.New("give -events from 1 to 100000, and -kills from 0 to 200")
	}
	url, stop, err := local.Database(ctx)
	if err != nil {
		return err
	}
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	schema := "webhooks_" + strings.ToLower(rand.Text()[:8])
	_, pool, err := inbox.Open(ctx, url, inbox.Config{Schema: schema})
	if err != nil {
		return err
	}
	defer pool.Close()
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		_, _ = pool.Exec(ctx, `drop schema `+schema+` cascade`)
	}()
	// The ledger has no unique key, so a duplicate payment would be visible.
	if _, err := pool.Exec(ctx, `create table `+schema+`.ledger (payment int, amount int)`); err != nil {
		return err
	}
	d := &drill{out: out, pool: pool, url: url, schema: schema, provider: provider{secret: webhook.NewSecret()}}
	deliveries, sum := plan(events)
	if err := d.run(ctx, deliveries, kills); err != nil {
		return err
	}
	return d.audit(ctx, events, sum)
}
