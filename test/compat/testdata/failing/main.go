// Failing leaves commands whose stored errors have notes, and one that Prepare has sent, or finishes them and prints what it
// observes. Its arguments are "write" or "resume", and a schema.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/command"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/steps"
)

var (
	errStolen = errors.New("the card is stolen")
	errClosed = errors.New("the ledger is closed")
)

// codedError hides the text of its cause, which the step therefore stores in a line of its own.
type codedError struct{}

func (codedError) Error() string { return "code 43" }
func (codedError) Unwrap() error { return errStolen }

type bank struct {
	app          *ackafter.App
	schema, mode string
	provider     *httptest.Server
	audit        command.Command[string]

	mu    sync.Mutex
	lines []string
}

// written holds once each command has the stored form that the dump is for.
const written = `(select count(*) = 4 and count(*) filter (where error like '%ledger is closed%') = 3 and bool_or(properties ? 'extra_tries')
	from ackafter.failed_messages where subscriber_id = 'payouts')
and exists (select from ackafter.steps where error like '%(a request had the key) (giving up)')
and exists (select from ackafter.steps where error like '%caused by: %')`

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	slog.SetLogLoggerLevel(slog.LevelWarn)
	b := &bank{mode: os.Args[1], schema: os.Args[2], provider: httptest.NewServer(http.NotFoundHandler())}
	defer b.provider.Close()
	var err error
	b.app, err = ackafter.Open(ctx, ackafter.Config{
		DatabaseURL: os.Getenv("DATABASE_URL"), Schema: b.schema, Keep: 30 * 24 * time.Hour, Steps: steps.Config{SettleTime: 10 * time.Minute},
	})
	check(err)
	defer b.app.Close()

	queue := &command.Queue{Name: "payouts", Service: "bank", Writer: outbox.Writer{Schema: b.schema}}
	pay := queue.Command("pay", command.NoKey[string])
	b.audit = queue.Command("audit", command.NoKey[string])
	b.app.Handle(queue, b.audit.Handle(b.record), pay.Call(command.Call[string, struct{}]{
		Prepare: b.prepare, Do: command.NoResult(b.call), Refused: b.refused, GiveUpAfter: time.Second,
		Lookup:  func(context.Context, string, string) (struct{}, bool, error) { return struct{}{}, false, nil },
		Options: []steps.Option{steps.KeyLifetime(24 * time.Hour)},
	}))
	const allRead = ` and not exists (select from ackafter.outbox where destination = 'payouts')`
	if b.mode == "resume" {
		b.runUntil(ctx, `not exists (select from ackafter.failed_messages where subscriber_id = 'payouts')`+allRead)
		slices.Sort(b.lines)
		fmt.Print(strings.Join(b.lines, ""))
		return
	}
	check(pgx.BeginFunc(ctx, b.app.Pool(), func(tx pgx.Tx) (err error) {
		for _, order := range []string{"coded", "settling"} {
			err = errors.Join(err, pay.WithID(order).Send(ctx, tx, order))
		}
		return errors.Join(err, b.audit.WithID("polling").Send(ctx, tx, "polling"))
	}))
	b.runUntil(ctx, written+allRead)
}

func (b *bank) prepare(ctx context.Context, tx pgx.Tx, order *string) (call bool, err error) {
	b.print("prepared:", *order)
	if *order != "coded" {
		return true, nil
	}
	return true, b.audit.Send(ctx, tx, *order)
}

func (b *bank) call(ctx context.Context, key, order string) error {
	b.print("provider called:", order)
	if order == "coded" {
		return steps.Refuse(codedError{})
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, b.provider.URL, nil)
	check(err)
	request.Header.Set("Idempotency-Key", key)
	response, err := b.provider.Client().Do(request)
	check(err)
	check(response.Body.Close())
	return errors.New(response.Status)
}

func (b *bank) refused(_ context.Context, _ pgx.Tx, order string, err error) error {
	if b.mode == "write" {
		return errClosed
	}
	b.print("refused:", order, "stolen:", errors.Is(err, errStolen), "given up:", errors.Is(err, command.ErrGivenUp))
	return nil
}

func (b *bank) record(ctx context.Context, _ pgx.Tx, order string) error {
	switch {
	case b.mode == "resume":
		b.print("audited:", order, consumer.MessageFrom(ctx).ID)
		return nil
	case order == "polling": // each further try is counted in extra_tries
		return consumer.Postpone(100*time.Millisecond, 24*time.Hour, errClosed)
	}
	return errClosed
}

// runUntil runs the app until a condition on its tables holds.
func (b *bank) runUntil(ctx context.Context, condition string) {
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { check(b.app.Run(ctx)) })
	query := "select (" + strings.ReplaceAll(condition, "ackafter.", b.schema+".") + ") is true"
	for done := false; !done; time.Sleep(20 * time.Millisecond) {
		check(b.app.Pool().QueryRow(ctx, query).Scan(&done))
	}
}

func (b *bank) print(values ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines = append(b.lines, fmt.Sprintln(values...))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
