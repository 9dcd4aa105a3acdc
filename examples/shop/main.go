// Shop is a reference service that uses all packages together:
//
//	POST /orders → outbox → payments → provider → webhook → ledger → outbox → shipping
//
// service.go has the wiring and shop.go the business logic. The other files simulate customers and a
// payment provider. It needs only Go, and uses DATABASE_URL, KAFKA_BROKERS and AMQP_URL if they are set.
// Without a broker, App.Local delivers its events from the outbox.
// Its schema, topics and queues are removed when it exits.
//
//	go run ./examples/shop        # place orders, and serve the web UI
//	go run ./examples/shop -once  # print one timeline and an audit
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/ackafter/ackafter/examples/internal/local"
	"github.com/ackafter/ackafter/internal/operator"
)

const orders = 5

func main() {
	once := flag.Bool("once", false, "print one timeline and an audit, then exit")
	flag.Parse()
	slog.SetLogLoggerLevel(slog.LevelError)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Stdout, config{KafkaBrokers: os.Getenv("KAFKA_BROKERS"), AMQPURL: os.Getenv("AMQP_URL")}, *once); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, cfg config, once bool) error {
	url, stopDatabase, err := local.Database(ctx) // yours: os.Getenv("DATABASE_URL")
	if err != nil {
		return err
	}
	defer stopDatabase()
	return withDemo(ctx, url, cfg, func(d *demo) error {
		public, admin, err := listen()
		if err != nil {
			return err
		}
		d.address.Store(public.Addr().String())
		ctx, stop := context.WithCancel(ctx)
		served := make(chan error, 1)
		go func() {
			defer stop()
			served <- serve(ctx, url, d.cfg, public, admin)
		}()
		if err = placeOrders(ctx, out, d); err == nil && !once {
			err = keepServing(ctx, out, d, admin.Addr())
		}
		stop()
		return errors.Join(<-served, err)
	})
}

func listen() (public, admin net.Listener, err error) {
	public, err = net.Listen("tcp", "127.0.0.1:0")
	if err == nil {
		admin, err = net.Listen("tcp", "127.0.0.1:0")
	}
	return public, admin, err
}

func placeOrders(ctx context.Context, out io.Writer, d *demo) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for i := range orders {
		if err := d.place(ctx, newOrder(i+1)); err != nil {
			return err
		}
	}
	if err := d.await(ctx, orders); err != nil {
		return err
	}
	trace, traceErr := operator.ReadTrace(ctx, d.pool, d.cfg.Schema, "E-2", 1) // yours: ackafter trace E-2
	result, auditErr := d.audit(ctx, orders)
	if err := errors.Join(traceErr, auditErr); err != nil {
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, o := range trace.Operations {
		fmt.Fprintln(table, "Order E-2 is operation", o.ID)
		for _, row := range o.Rows() {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%[6]s\n", row...)
		}
	}
	fmt.Fprintf(table, "\n%v\n", result)
	if result.doubled > 0 || !result.balanced {
		auditErr = errors.New("the audit failed")
	}
	return errors.Join(table.Flush(), auditErr)
}

// keepServing places an order that needs an operator, and waits until ctx is canceled.
func keepServing(ctx context.Context, out io.Writer, d *demo, admin net.Addr) error {
	stuck := newOrder(orders + 1)
	stuck.Country = "Germany"
	if err := d.place(ctx, stuck); err != nil {
		return err
	}
	fmt.Fprintf(out, `
Order %[1]s cannot be shipped. Open its failed message, and change the country to "DE".
  web UI     http://%[2]s/trace?q=%[1]s
  readiness  http://%[2]s/readyz for the workers, and /readyz/database for the API
  new order  curl -i %[3]s -H 'Idempotency-Key: k9' -d '{"id": "E-9", "cents": 1250, "country": "DE"}'
Press Ctrl-C to stop.
`, stuck.ID, admin, d.url("/orders"))
	<-ctx.Done()
	return nil
}
