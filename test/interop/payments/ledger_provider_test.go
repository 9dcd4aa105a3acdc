package payments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// fault is a failure that happens at most once during an action.
type fault string

const (
	noFault      fault = "no fault"
	lostRequest  fault = "lost request"
	lostResponse fault = "lost response"
	rollback     fault = "rollback after the handler"
	redelivery   fault = "redelivery"
)

var (
	errTimeout         = errors.New("timeout")
	errOtherParameters = errors.New("the key was used with other parameters")
)

// moment is a point in the handling of a command at which another transaction can commit.
type moment int

const (
	never moment = iota
	duringCall
	beforeRetry
)

// conditions are what an order meets during one action.
type conditions struct {
	fault        fault
	healthyCalls int    // precede a lost request or response
	dayPasses    bool   // between a timeout and its retry
	rejects      string // a kind of entry
}

// entry is an effect at the provider.
type entry struct {
	id, key string
	kind    string // "charge", "debit", "refund", "shipment" or "recall"
	card    string
	cents   int64  // negative for a refund
	undoes  string // the ID of an entry
	state   entryState
	expires time.Time // an optional parameter
}

type entryState int

const (
	succeeded entryState = iota
	undecided
	declined
)

// account is what the provider knows about one order.
type account struct {
	conditions
	entries []*entry
	byKey   map[string]*entry // while the provider remembers the key

	concurrent map[moment]func() // other transactions, each of which runs at most once
	lastErr    error             // of the order's latest attempt
}

// gateway is a payment provider and a carrier. Only idempotency keys keep it from repeating an effect.
// It is safe for concurrent use.
type gateway struct {
	mu       sync.Mutex
	accounts map[string]*account
}

func (g *gateway) with(order string, f func(*account)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.accounts[order] == nil {
		g.accounts[order] = &account{byKey: map[string]*entry{}, concurrent: map[moment]func(){}}
	}
	f(g.accounts[order])
}

// at arranges for f to run when the order next reaches m.
func (g *gateway) at(order string, m moment, f func()) {
	g.with(order, func(a *account) { a.concurrent[m] = f })
}

// reach runs what was arranged for m.
func (g *gateway) reach(order string, m moment) {
	var f func()
	g.with(order, func(a *account) {
		f = a.concurrent[m]
		delete(a.concurrent, m)
	})
	if f != nil {
		f()
	}
}

func (g *gateway) Charge(_ context.Context, key string, p payment) (string, error) {
	return g.create(p.Order, entry{key: key, kind: "charge", card: p.Card, cents: p.Cents})
}

// create returns the ID of e, or that of the entry that already has its key.
func (g *gateway) create(order string, e entry) (id string, err error) {
	g.reach(order, duringCall)
	g.with(order, func(a *account) {
		e.id = fmt.Sprint(order, "/", len(a.entries))
		id, err = a.create(e)
	})
	return id, err
}

func (a *account) create(e entry) (string, error) {
	a.healthyCalls--
	mayFail := a.healthyCalls < 0
	if mayFail && a.take(lostRequest) {
		return "", errTimeout
	}
	if a.byKey[e.key] == nil {
		if e.card == "empty" || e.kind == a.rejects {
			e.state = declined
		}
		a.entries = append(a.entries, &e)
		a.byKey[e.key] = &e
	}
	if first := a.byKey[e.key]; first.card != e.card || first.cents != e.cents || !first.expires.Equal(e.expires) {
		return "", errOtherParameters
	}
	if mayFail && a.take(lostResponse) {
		return "", errTimeout
	}
	if a.byKey[e.key].state == declined {
		return "", errDeclined
	}
	return a.byKey[e.key].id, nil
}

// take reports whether f is due, and then ends it.
func (a *account) take(f fault) bool {
	if a.fault != f {
		return false
	}
	a.fault = noFault
	return true
}

// decide ends the debits that are pending.
func (a *account) decide(outcome entryState) {
	for _, e := range a.entries {
		if e.state == undecided {
			e.state = outcome
		}
	}
}

// find returns the order's first entry that matches, and was not declined.
func (g *gateway) find(order string, matches func(*entry) bool) (e entry, found bool) {
	g.with(order, func(a *account) {
		i := slices.IndexFunc(a.entries, func(e *entry) bool { return e.state != declined && matches(e) })
		found = i >= 0
		if found {
			e = *a.entries[i]
		}
	})
	return e, found
}

func (g *gateway) isUndone(order, id string) bool {
	_, found := g.find(order, func(e *entry) bool { return e.undoes == id })
	return found
}

func (g *gateway) balance(order string) (b balance) {
	g.with(order, func(a *account) {
		for _, e := range a.entries {
			switch {
			case e.state != succeeded:
			case e.kind == "shipment":
				b.Shipments++
			case e.kind == "recall":
				b.Shipments--
			default:
				b.Cents += e.cents
			}
		}
	})
	return b
}
