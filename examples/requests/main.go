// Requests sends payments to a server through a proxy that drops every third response. Clients send each
// request twice concurrently, and both clients and server are killed. An audit then checks the balances.
// Without DATABASE_URL the example starts its own PostgreSQL.
// It is a drill: for your own service, start from docs/requests.md.
//
//	go run ./examples/requests
//	go run ./examples/requests -wrong answer-later
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http/httptest"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/examples/internal/child"
	"github.com/ackafter/ackafter/examples/internal/local"
	"github.com/ackafter/ackafter/migrations"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if child.Role() != "" {
		if err := runChild(ctx); err != nil && ctx.Err() == nil {
			log.Fatal(err)
		}
		return
	}
	kills := flag.Int("kills", 20, "how often the server is killed, 0 to 200")
	wrong := flag.String("wrong", "", "a common mistake to make: header-alone, key-first or answer-later")
	flag.Parse()
	report, err := run(ctx, *wrong, *kills)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(report)
	if !report.clean() {
		os.Exit(1)
	}
}

// runChild is the entry point of a child process.
func runChild(ctx context.Context) error {
	pool, err := connect(ctx, os.Getenv("DATABASE_URL"), os.Getenv("SCHEMA"))
	if err != nil {
		return err
	}
	defer pool.Close()
	if child.Role() == "clients" {
		return sendAll(ctx, pool, os.Getenv("SERVER"))
	}
	return (&server{pool: pool, schema: os.Getenv("SCHEMA"), crashAt: os.Getenv("CRASH_AT")}).serve(os.Getenv("WRONG"))
}

func connect(ctx context.Context, url, schema string) (*pgxpool.Pool, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	cfg.ConnConfig.RuntimeParams["search_path"] = schema
	return pgxpool.NewWithConfig(ctx, cfg)
}

func run(ctx context.Context, wrong string, kills int) (r report, err error) {
	if kills < 0 || kills > 200 || new(server).variants()[wrong] == nil {
		return r, errors.New("-kills must be 0 to 200, and -wrong one of header-alone, key-first and answer-later")
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	url, stop, err := local.Database(ctx)
	if err != nil {
		return r, err
	}
	defer stop()
	schema := "requests_" + strings.ToLower(rand.Text())
	pool, err := connect(ctx, url, schema)
	if err != nil {
		return r, err
	}
	defer pool.Close()
	if err := migrations.Apply(ctx, pool, migrations.Config{Schema: schema}); err != nil {
		return r, err
	}
	defer func() { _, _ = pool.Exec(context.WithoutCancel(ctx), "drop schema "+schema+" cascade") }()
	r.sent = 20 * (kills + 1) // more than a server commits before it is killed
	if _, err := pool.Exec(ctx, fmt.Sprintf(tables, r.sent)); err != nil {
		return r, err
	}
	if err := r.drill(ctx, pool, kills, "DATABASE_URL="+url, "SCHEMA="+schema, "WRONG="+wrong); err != nil {
		return r, err
	}
	err = r.audit(ctx, pool)
	return r, err
}

// drill runs the server and the clients until every order has a response.
func (r *report) drill(ctx context.Context, pool *pgxpool.Pool, kills int, env ...string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	n := &network{kills: kills, start: func(crashAt string) *child.Process {
		server, err := child.Start(ctx, "server", append([]string{"CRASH_AT=" + crashAt}, env...)...)
		if err != nil {
			fail(err)
		}
		return server
	}}
	front := httptest.NewServer(n)
	defer func() {
		front.Close()
		n.server.Kill()
		r.delivered = int(n.delivered.Load())
		r.serverKills = n.starts - 1
	}()
	for life := range clientKills + 1 {
		clients, err := child.Start(ctx, "clients", append([]string{"SERVER=" + front.URL}, env...)...)
		for answered := 0; err == nil && answered < r.sent*(life+1)/(clientKills+1); {
			time.Sleep(20 * time.Millisecond)
			err = pool.QueryRow(ctx, `select count(answer) from orders`).Scan(&answered)
		}
		clients.Kill()
		if err != nil {
			return errors.Join(err, context.Cause(ctx))
		}
	}
	return nil
}
