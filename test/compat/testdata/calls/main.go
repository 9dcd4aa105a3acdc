// Calls charges each command of the destination "orders" with ConcurrentCalls, and books it in the table payments.
// Its arguments are the schema and the provider's URL. It must compile with the previous release.
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

func main() {
	ctx := context.Background()
	schema, provider := os.Args[1], os.Args[2]
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: schema, Keep: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	pay := func(ctx context.Context, tx pgx.Tx, order string) error {
		receipt, err := steps.Do(ctx, app.Steps().FromContext(ctx), "charge", func(ctx context.Context, key string) (string, error) {
			return charge(ctx, provider+"/"+order, key)
		}, steps.Input(order))
		if err != nil {
			return err
		}
		return inbox.ExecOne(ctx, tx, "insert into "+schema+".payments values ($1, $2)", order, receipt)
	}
	app.Consume(ackafter.Consumer{Name: "orders", Source: app.Local("orders"), Handler: consumer.JSON(pay), ConcurrentCalls: 100})
	if err := app.Run(ctx); err != nil {
		log.Fatal(err)
	}
}

func charge(ctx context.Context, url, key string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Idempotency-Key", key)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", errors.New(response.Status)
	}
	receipt, err := io.ReadAll(response.Body)
	return string(receipt), err
}
