// Command hooks receives webhooks, and inserts each body into the table effects. It is built against both releases.
//
// Usage: hooks SCHEMA content|nothing
//
// The last argument is what its verifier sets. It prints its address.
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/webhook"
)

func main() {
	ctx := context.Background()
	schema, setsContent := os.Args[1], os.Args[2] == "content"
	app := must(ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: schema, Keep: 24 * time.Hour}))
	verify := func(_ *http.Request, body []byte) (d webhook.Delivery, _ error) {
		if setsContent {
			d.Content = body
		}
		return d, nil
	}
	hooks := must(app.Webhook(webhook.Config{Name: "shop", Verifier: webhook.VerifierFunc(verify)}))
	book := func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		_, err := tx.Exec(ctx, "insert into "+schema+".effects values ($1)", string(m.Body))
		return err
	}
	app.Consume(ackafter.Consumer{Name: "billing", Source: hooks, Handler: consumer.HandlerFunc[pgx.Tx](book), Unordered: true,
		Configure: func(c *consumer.Config[pgx.Tx]) {
			if setsContent {
				c.MessageID = consumer.FirstID(c.MessageID, bodyID)
			}
		}})
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Printf("address %s\n", listener.Addr())
	app.Add(consumer.HTTPServer{Listener: listener, Handler: hooks})
	if err := app.Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// bodyID is webhook.BodyID for a program that must also build with the previous release.
func bodyID(m *consumer.Message) (string, error) {
	return fmt.Sprintf("sha256:%x", sha256.Sum256(m.Body)), nil
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
