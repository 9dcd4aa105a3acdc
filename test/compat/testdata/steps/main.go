// Steps runs one step without keys, and prints its calls and its outcome. Its arguments are a schema, "do" or "undo", and
// "fails" or "succeeds" for the provider. It uses only the API of commit 3f2aa05b.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/steps"
)

type receipt struct {
	ID    string
	Cents int
}

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	store, err := steps.New(pool, steps.Config{Schema: os.Args[1], DatabaseTimeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	var response error
	if os.Args[3] == "fails" {
		response = io.EOF
	}
	scope := store.Of("billing", "pay-1")

	if os.Args[2] == "undo" {
		fmt.Println("undo:", steps.Undo(ctx, scope, "charge", func(_ context.Context, key string, r receipt) error {
			fmt.Println("refund", r.Cents, "with the key", key)
			return response
		}, steps.WithoutKeys()))
		return
	}
	r, err := steps.Do(ctx, scope, "charge", func(context.Context, string) (receipt, error) {
		fmt.Println("charge")
		return receipt{}, response
	}, steps.WithoutKeys())
	fmt.Println("do:", r.Cents, err)
}
