// Service runs a job in the schema in its argument. Each tick inserts itself into the table ticks, and writes an event,
// which the publisher inserts into the table sent.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
)

// publisher has an outage while its table rejects rows.
type publisher struct {
	pool  *pgxpool.Pool
	table string
}

func (publisher) System() string { return "table" }

func (p publisher) Publish(ctx context.Context, ms []*consumer.Message) []error {
	var ids []string
	for _, m := range ms {
		ids = append(ids, m.ID)
	}
	_, err := p.pool.Exec(ctx, "insert into "+p.table+" select unnest($1::text[])", ids)
	if err != nil {
		err = fmt.Errorf("%w: %v", consumer.ErrOutage, err)
	}
	return slices.Repeat([]error{err}, len(ms))
}

func main() {
	ctx := context.Background()
	schema := os.Args[1]
	app, err := ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: schema, Keep: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	record := func(ctx context.Context, tx pgx.Tx, tick ackafter.Tick) error {
		if err := inbox.ExecOne(ctx, tx, "insert into "+pgx.Identifier{schema, "ticks"}.Sanitize()+" (at) values ($1)", tick.At); err != nil {
			return err
		}
		return outbox.Write(ctx, tx, outbox.Event{Topic: "ticks"})
	}
	app.Every(ackafter.Periodic{Name: "record", Consumer: "jobs", Interval: time.Second, CatchUp: time.Hour, Handler: consumer.JSON(record)})
	app.Publish(publisher{app.Pool(), pgx.Identifier{schema, "sent"}.Sanitize()})
	if err := app.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
