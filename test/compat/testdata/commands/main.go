// Commands leaves unfinished commands and timers, or finishes them and prints what it observes. Its arguments are
// "write" or "resume", and a schema.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

type payment struct { // not in alphabetical order, so that its hash depends on the encoding
	Order string
	Cents int
}

type shop struct {
	app      *ackafter.App
	schema   string
	resuming bool
	charge   command.Command[payment]
	expire   command.Command[string]

	mu    sync.Mutex
	lines []string
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	slog.SetLogLoggerLevel(slog.LevelWarn)
	s := &shop{schema: os.Args[2], resuming: os.Args[1] == "resume"}
	var err error
	s.app, err = ackafter.Open(ctx, ackafter.Config{DatabaseURL: os.Getenv("DATABASE_URL"), Schema: s.schema, Keep: 30 * 24 * time.Hour})
	check(err)
	defer s.app.Close()

	orders := &command.Queue{Name: "orders", Service: "shop", Writer: outbox.Writer{Schema: s.schema}}
	s.charge = orders.Command("charge", func(p payment) string { return p.Order })
	s.expire = orders.Command("expire", func(order string) string { return order })
	call := command.Call[payment, string]{Do: s.call, Book: s.book, Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)}}
	s.app.Handle(orders, s.charge.Call(call), s.expire.Handle(s.expireOrder))
	if s.resuming {
		s.resume(ctx)
	} else {
		s.write(ctx)
	}
}

// write leaves a command in each state: processed, charged but not booked, without a response, and not yet read.
func (s *shop) write(ctx context.Context) {
	for _, order := range []string{"paid", "unbooked", "unanswered"} {
		s.send(ctx, order)
	}
	s.runUntil(ctx, `(select count(*) = 2 from ackafter.failed_messages where subscriber_id = 'orders')
		and not exists (select from ackafter.outbox where destination = 'orders')`)
	s.send(ctx, "unread")
	s.inTx(ctx, func(tx pgx.Tx) error {
		timer := s.expire.At(time.Now().Add(10 * time.Minute))
		return errors.Join(timer.Send(ctx, tx, "paid"), timer.Send(ctx, tx, "abandoned"))
	})
}

func (s *shop) resume(ctx context.Context) {
	s.inTx(ctx, func(tx pgx.Tx) error {
		canceled, err := s.expire.Cancel(ctx, tx, "paid")
		s.print("canceled:", canceled)
		return err
	})
	s.send(ctx, "paid") // a duplicate
	s.runUntil(ctx, `not exists (select from ackafter.failed_messages where subscriber_id = 'orders')
		and not exists (select from ackafter.outbox where destination = 'orders')
		and not exists (select from ackafter.outbox_scheduled where destination = 'orders')`)
	slices.Sort(s.lines)
	fmt.Print(strings.Join(s.lines, ""))
}

func (s *shop) call(_ context.Context, key string, p payment) (string, error) {
	s.print("provider called:", p.Order, key)
	if p.Order == "unanswered" && !s.resuming {
		return "", errors.New("timeout")
	}
	return "charge-" + p.Order, nil
}

func (s *shop) book(_ context.Context, _ pgx.Tx, p payment, charge string) error {
	if p.Order == "unbooked" && !s.resuming {
		return errors.New("the ledger is closed")
	}
	s.print("booked:", p.Order, p.Cents, charge)
	return nil
}

func (s *shop) expireOrder(_ context.Context, _ pgx.Tx, order string) error {
	s.print("expired:", order)
	return nil
}

func (s *shop) send(ctx context.Context, order string) {
	s.inTx(ctx, func(tx pgx.Tx) error { return s.charge.WithID(order).Send(ctx, tx, payment{order, 250}) })
}

func (s *shop) inTx(ctx context.Context, f func(pgx.Tx) error) {
	check(pgx.BeginFunc(ctx, s.app.Pool(), f))
}

// runUntil runs the app until a condition on its tables holds.
func (s *shop) runUntil(ctx context.Context, condition string) {
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { check(s.app.Run(ctx)) })
	query := "select " + strings.ReplaceAll(condition, "ackafter.", s.schema+".")
	for done := false; !done; time.Sleep(20 * time.Millisecond) {
		check(s.app.Pool().QueryRow(ctx, query).Scan(&done))
	}
}

func (s *shop) print(values ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, fmt.Sprintln(values...))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
