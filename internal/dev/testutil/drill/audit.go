package drill

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Report is the result of a drill.
type Report struct {
	Sent       int `json:"sent"`       // orders, each counted once
	Delivered  int `json:"delivered"`  // messages that workers got
	Duplicates int `json:"duplicates"` // deliveries of an order that had been delivered before
	Findings
}

// Findings is the result of auditing a ledger.
type Findings struct {
	Effects  int      `json:"effects"`            // times that an order was booked
	Lost     int      `json:"lost"`               // orders without entries
	Doubled  int      `json:"doubled"`            // orders booked more than once
	Wrong    []string `json:"wrong,omitempty"`    // the first orders that were lost or doubled
	Problems []string `json:"problems,omitempty"` // why the books do not balance; none when they do
}

// Clean reports whether each order took effect exactly once.
func (f Findings) Clean() bool { return f.Lost == 0 && f.Doubled == 0 && len(f.Problems) == 0 }

// String formats the report as one line.
func (r Report) String() string {
	balanced := "yes"
	if len(r.Problems) > 0 {
		balanced = "no"
	}
	return fmt.Sprintf("audit: sent=%d delivered=%d duplicates=%d effects=%d lost=%d doubled=%d balanced=%s",
		r.Sent, r.Delivered, r.Duplicates, r.Effects, r.Lost, r.Doubled, balanced)
}

// Audit compares the ledger with the orders that were sent. All workers must have
// ended.
func (d *Drill) Audit(ctx context.Context, sent []Order) (Report, error) {
	books, err := d.ledger.read(ctx, d.pool)
	if err != nil {
		return Report{}, err
	}
	c := d.Workers.Counts()
	return Report{
		Sent: len(sent), Delivered: c.Deliveries, Duplicates: c.Deliveries - c.Delivered,
		Findings: books.audit(sent),
	}, nil
}

// posting is what one order did to one account.
type posting struct {
	order   string
	account int
	entries int   // how many
	cents   int64 // their sum
}

// books is the whole content of a ledger.
type books struct {
	postings []posting
	balances map[int]int64 // by account
}

func (l ledger) read(ctx context.Context, pool *pgxpool.Pool) (books, error) {
	b := books{balances: make(map[int]int64)}
	rows, _ := pool.Query(ctx, l.sql(`select order_id, account, count(*), sum(cents)::bigint
from $schema.entries group by order_id, account`)) // ForEachRow returns the error
	var p posting
	_, err := pgx.ForEachRow(rows, []any{&p.order, &p.account, &p.entries, &p.cents}, func() error {
		b.postings = append(b.postings, p)
		return nil
	})
	if err != nil {
		return b, fmt.Errorf("read the entries: %w", err)
	}
	rows, _ = pool.Query(ctx, l.sql(`select id, balance from $schema.accounts`))
	var account int
	var balance int64
	_, err = pgx.ForEachRow(rows, []any{&account, &balance}, func() error {
		b.balances[account] = balance
		return nil
	})
	if err != nil {
		return b, fmt.Errorf("read the accounts: %w", err)
	}
	return b, nil
}

// audit compares the books with the orders that were sent.
func (b books) audit(sent []Order) Findings {
	var f Findings
	entries := 0
	times := make(map[string]int) // bookings per order, the maximum over its accounts
	for _, p := range b.postings {
		entries += p.entries
		times[p.order] = max(times[p.order], p.entries)
	}
	f.Effects = entries / 2
	known := make(map[string]bool, len(sent))
	for _, o := range sent {
		known[o.ID] = true
		switch n := times[o.ID]; {
		case n == 0:
			f.Lost++
		case n > 1:
			f.Doubled++
		}
		if times[o.ID] != 1 && len(f.Wrong) < 10 {
			f.Wrong = append(f.Wrong, o.ID)
		}
	}
	for id := range times {
		if !known[id] {
			f.Problems = append(f.Problems, fmt.Sprintf("there are entries of %q, which was never sent", id))
		}
	}
	f.Problems = append(f.Problems, b.imbalances(sent)...)
	return f
}

// imbalances compares each balance with its entries and with the orders.
func (b books) imbalances(sent []Order) []string {
	var problems []string
	booked := make(map[int]int64)
	ordered := make(map[int]int64)
	for _, p := range b.postings {
		booked[p.account] += p.cents
	}
	for _, o := range sent {
		ordered[o.From] -= o.Cents
		ordered[o.To] += o.Cents
	}
	total := int64(0)
	for account := range accounts {
		balance := b.balances[account]
		total += balance
		if balance != booked[account] || balance != ordered[account] {
			problems = append(problems, fmt.Sprintf("account %d holds %d cents, its entries sum up to %d, and its orders to %d",
				account, balance, booked[account], ordered[account]))
		}
	}
	if total != 0 {
		problems = append(problems, fmt.Sprintf("all accounts together hold %d cents instead of none", total))
	}
	return problems
}
