// Charges handles one message for each order in its arguments, which follow the schema, the provider's URL and a mode.
// In the mode "hang", each handler prints its order after the step, and never commits.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/steps"
)

type receipt struct {
	ID    string
	Cents int
}

func main() {
	ctx := context.Background()
	schema, provider, mode, orders := os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	in, pool, err := inbox.Open(ctx, os.Getenv("DATABASE_URL"), inbox.Config{Schema: schema})
	check(err)
	store, err := steps.New(pool, steps.Config{Schema: schema})
	check(err)

	handle := func(ctx context.Context, tx pgx.Tx, messages []*consumer.Message) error {
		order := messages[0].ID
		r, err := steps.Do(ctx, store.Of("billing", order), "charge", func(ctx context.Context, key string) (receipt, error) {
			return charge(ctx, provider+"/"+order, key)
		}, steps.Input(order))
		if err != nil && !errors.Is(err, steps.ErrRefused) {
			return err
		}
		if mode == "hang" {
			fmt.Println(order)
			<-ctx.Done()
		}
		return inbox.ExecOne(ctx, tx, "insert into "+schema+".payments values ($1, $2, $3)", order, r.ID, r.Cents)
	}
	var running sync.WaitGroup
	for _, order := range orders {
		running.Go(func() {
			_, err := in.Process(ctx, "billing", []*consumer.Message{{ID: order}}, handle)
			check(err)
		})
	}
	running.Wait()
}

func charge(ctx context.Context, url, key string) (r receipt, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	check(err)
	request.Header.Set("Idempotency-Key", key)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return r, err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusPaymentRequired {
		return r, steps.Refuse(errors.New(response.Status))
	}
	err = json.NewDecoder(response.Body).Decode(&r)
	return r, err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
