package steps_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/operation"
	"github.com/ackafter/ackafter/steps"
)

// move is something that happens to a step.
type move struct {
	name string
	run  func(o *order, provider []steps.Option) error
}

func doing(name string, f call, more ...steps.Option) move {
	return move{name, func(o *order, provider []steps.Option) error { return o.do(f, slices.Concat(provider, more)...) }}
}

func undoing(name string, outcome error) move {
	return move{name, func(o *order, provider []steps.Option) error { return o.undo(outcome, provider...) }}
}

func waiting(name string, d time.Duration) move {
	return move{name, func(o *order, _ []steps.Option) error {
		o.advance(d)
		return nil
	}}
}

// The file testdata/transitions.txt has what each move does after each history, for each kind of provider. Review a change of it
// as a change of behavior. With UPDATE_TRANSITIONS=1, this test rewrites it.
func TestTransitions(t *testing.T) {
	t.Parallel()
	charge := doing("charge", charges, steps.Input(1))
	lose := doing("lost", losesResponse, steps.Input(1))
	notSent := doing("not sent", fails(steps.NotSent(io.EOF)), steps.Input(1))
	decline := doing("decline", fails(steps.Refuse(io.EOF)), steps.Input(1))
	refund := undoing("refund", nil)
	loseRefund := undoing("lost refund", io.EOF)
	settle := waiting("5m", 5*time.Minute)
	expire := waiting("2h", 2*time.Hour)
	histories := [][]move{
		{}, {notSent}, {decline}, {charge}, {lose}, {lose, settle}, {lose, expire}, {lose, notSent, settle}, {lose, refund},
		{refund}, {charge, refund}, {charge, loseRefund}, {charge, loseRefund, settle}, {charge, loseRefund, expire},
	}
	moves := []move{
		charge, doing("other input", charges, steps.Input(2)), decline, refund,
		{"enter result", func(o *order, _ []steps.Option) error { return o.resolve(`"ch_1"`) }},
		{"no effect", func(o *order, _ []steps.Option) error { return o.resolve("") }},
		{"reset", func(o *order, _ []steps.Option) error { return steps.Reset(o.t.Context(), o.scope, "charge") }},
	}
	providers := []struct {
		name    string
		options []steps.Option
	}{
		{"with keys", nil},
		{"that replays refusals", []steps.Option{steps.ReplaysRefusals()}},
		{"without keys", []steps.Option{steps.WithoutKeys()}},
		{"without keys, whose lookup finds the call", []steps.Option{steps.WithoutKeys(), finds(true)}},
		{"without keys, whose lookup finds nothing", []steps.Option{steps.WithoutKeys(), finds(false)}},
	}

	db := pgtest.New(t)
	observed := new(lastOutcome)
	store, err := steps.New(db.Pool, steps.Config{Schema: db.Schema, DatabaseTimeout: 30 * time.Second,
		Observer: observed, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer store.Close()
	var table strings.Builder
	for _, provider := range providers {
		fmt.Fprintf(&table, "# A provider %s\n", provider.name)
		for _, history := range histories {
			for _, last := range moves {
				o := &order{Assertions: require.New(t), t: t, db: db, id: rand.Text(), store: store}
				o.scope = store.Of("billing", o.id)
				table.WriteString(o.transition(history, last, provider.options, observed))
			}
		}
	}

	const file = "testdata/transitions.txt"
	if os.Getenv("UPDATE_TRANSITIONS") != "" {
		require.NoError(t, os.WriteFile(file, []byte(table.String()), 0o644))
	}
	want, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, string(want), table.String())
}

// lastOutcome is an observer that keeps the outcome of the latest activity.
type lastOutcome string

func (l *lastOutcome) Begin(ctx context.Context, _ operation.Activity) (context.Context, func(operation.Result)) {
	return ctx, func(r operation.Result) { *l = lastOutcome(r.Outcome) }
}

// transition makes the moves, and returns a line with the outcome of the last one.
func (o *order) transition(history []move, last move, provider []steps.Option, observed *lastOutcome) string {
	var names []string
	for _, m := range history {
		_ = m.run(o, provider) // the table has that outcome in a line of its own
		names = append(names, m.name)
	}
	*observed = "-"
	err := last.run(o, provider)
	var state string
	o.NoError(o.db.QueryRow(o.t.Context(), o.db.SQL(`select coalesce(max(state::text), 'none') from %s.steps where scope_id = $1`), o.id).Scan(&state))
	return fmt.Sprintf("%-24s | %-12s | %-7s | calls %-2s | refunds %-2s | %-8s | %s\n",
		strings.Join(names, ", "), last.name, state, keyLetters(o.calls), keyLetters(o.refunds), *observed, kindOf(err))
}

// keyLetters has a letter for each call, which is the same for the same idempotency key.
func keyLetters(keys []string) (letters string) {
	for _, key := range keys {
		letters += string(rune('a' + slices.Index(keys, key)))
	}
	return letters
}

func kindOf(err error) string {
	if err == nil {
		return "ok"
	}
	kinds := []string{"error"}
	for name, sentinel := range map[string]error{
		"in progress": steps.ErrInProgress, "mismatch": steps.ErrMismatch, "refused": steps.ErrRefused,
		"uncertain": steps.ErrUncertain, "undone": steps.ErrUndone,
	} {
		if errors.Is(err, sentinel) {
			kinds = append(kinds, name)
		}
	}
	slices.Sort(kinds[1:])
	if consumer.IsPermanent(err) {
		kinds = append(kinds, "permanent")
	}
	return strings.Join(kinds, ", ")
}
