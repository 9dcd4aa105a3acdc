package payments

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// balance is what a customer has paid for an order, and received.
type balance struct {
	Cents     int64
	Shipments int
}

// action is something that happens to an order on an ordinary day.
type action struct {
	name     string
	from, to string  // states of a history
	change   balance // that the customer intends
	declines int     // clicks that the customer must see declined
	commands []command
	rejects  string         // a kind of entry
	prepare  func(*account) // may be nil

	staffCancels moment // when the staff try to cancel the order without a command, if they do
}

// actions returns every action. A paid order is "half refunded" after the first of its two returns.
func actions() []action {
	var (
		good     = payment{Card: "good", Cents: price}
		pay      = command{Kind: "charge", payment: good}
		payBadly = command{Kind: "charge", payment: payment{Card: "empty", Cents: price}}
		mistyped = command{Kind: "charge", payment: payment{Card: "good", Cents: price / 10}}
		debit    = command{Kind: "debit", payment: good}
		saga     = command{Kind: "saga", payment: good}
		soldOut  = command{Kind: "saga", payment: good, SoldOut: true}
		refund   = command{Kind: "refund", payment: payment{Cents: price / 2}}
		settle   = command{Kind: "settle"}
		cancel   = command{Kind: "cancel"}

		paid     = balance{Cents: price}
		shipped  = balance{Cents: price, Shipments: 1}
		returned = balance{Cents: -price / 2}

		accept = func(a *account) { a.decide(succeeded) }
		bounce = func(a *account) { a.decide(declined) }
	)
	return []action{
		{name: "pay", from: "open", to: "paid", change: paid, commands: []command{pay}},
		{name: "double click", from: "open", to: "paid", change: paid, declines: 1, commands: []command{pay, pay}},
		{name: "second card", from: "open", to: "paid", change: paid, declines: 1, commands: []command{payBadly, pay}},
		{name: "pay as the order expires", from: "open", to: "paid", change: paid, commands: []command{pay, cancel}},
		{name: "no funds today", from: "open", to: "open", declines: 1, commands: []command{pay}, rejects: "charge"},
		{name: "pay too late", from: "open", to: "canceled", declines: 1, commands: []command{cancel, pay}},
		{name: "cancel as the order expires", from: "open", to: "canceled", commands: []command{cancel, cancel}},

		{name: "operator corrects the amount", from: "open", to: "paid", change: paid, commands: []command{mistyped}},
		{name: "staff cancel during the call", from: "open", to: "paid", change: paid, commands: []command{pay}, staffCancels: duringCall},
		{name: "staff cancel before the retry", from: "open", to: "canceled", declines: 1, commands: []command{pay}, staffCancels: beforeRetry},

		{name: "debit", from: "open", to: "pending", commands: []command{debit}},
		{name: "double click on a debit", from: "open", to: "pending", commands: []command{debit, debit}},
		{name: "old webhook, card and expiry", from: "pending", to: "pending", declines: 1, commands: []command{settle, pay, cancel}},
		{name: "debit succeeds", from: "pending", to: "paid", change: paid, commands: []command{settle, settle}, prepare: accept},
		{name: "debit fails", from: "pending", to: "open", commands: []command{settle, settle}, prepare: bounce},

		{name: "double click on a saga", from: "open", to: "paid", change: shipped, commands: []command{saga, saga}},
		{name: "carrier rejects", from: "open", to: "open", commands: []command{saga}, rejects: "shipment"},
		{name: "sold out", from: "open", to: "open", commands: []command{soldOut}},
		{name: "sold out and submitted again", from: "open", to: "paid", change: shipped, commands: []command{soldOut, saga}},

		{name: "refund", from: "paid", to: "half refunded", change: returned, commands: []command{refund}},
		{name: "double click on a refund", from: "paid", to: "half refunded", change: returned, commands: []command{refund, refund}},
		{name: "rejected refund", from: "paid", to: "paid", commands: []command{refund}, rejects: "refund"},
		{name: "second refund", from: "half refunded", to: "open", change: returned, commands: []command{refund}},
	}
}

func actionNamed(name string) action {
	all := actions()
	return all[slices.IndexFunc(all, func(a action) bool { return a.name == name })]
}

// history is what a customer has done with an order, and expects of it. It never reads the books or the provider.
type history struct {
	order    string
	state    string
	want     balance
	declines int
	returns  int // that were refunded
	log      []string
}

// status returns the one that the order should have.
func (h *history) status() string {
	if h.state == "half refunded" {
		return "paid"
	}
	return h.state
}

// apply records a, and returns its commands for this order.
func (h *history) apply(a action, under conditions) (commands []command) {
	for _, c := range a.commands {
		c.Order = h.order
		if c.Kind == "refund" {
			c.Refund = fmt.Sprint(h.order, "/return-", h.returns)
		}
		commands = append(commands, c)
	}
	h.state = a.to
	h.want.Cents += a.change.Cents
	h.want.Shipments += a.change.Shipments
	h.declines += a.declines
	if a.change.Cents < 0 {
		h.returns++
	}
	h.log = append(h.log, fmt.Sprintf("%s %+v", a.name, under))
	return commands
}

func randomAction(random *rand.Rand, state string) action {
	var possible []action
	for _, a := range actions() {
		if a.from == state {
			possible = append(possible, a)
		}
	}
	return possible[random.IntN(len(possible))]
}

func randomConditions(random *rand.Rand, a action) conditions {
	faults := []fault{noFault, noFault, lostRequest, lostResponse, lostResponse, rollback, redelivery}
	if a.staffCancels != never { // the cancellation matters to a retry
		faults = []fault{lostRequest, lostResponse, lostResponse, rollback}
	}
	c := conditions{fault: faults[random.IntN(len(faults))], dayPasses: random.IntN(3) == 0, rejects: a.rejects}
	calls := len(a.commands)
	if a.commands[0].Kind == "saga" {
		calls = 4 // two steps and their compensations
	}
	c.healthyCalls = random.IntN(calls)
	return c
}
