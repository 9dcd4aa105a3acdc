// Unprepared is the service of testdata/prepared before it had that program's commands. Its argument is a schema.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
)

func main() {
	ctx := context.Background()
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: os.Args[1], Keep: 30 * 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	queue := &command.Queue{Name: "transfers"}
	app.Handle(queue, queue.Command("note", command.NoKey[string]).Handle(func(context.Context, pgx.Tx, string) error { return nil }))
	if err := app.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
