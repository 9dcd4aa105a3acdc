package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"
)

var seed = flag.Uint64("seed", 1, "the seed of the customers' random choices")

// A customer has one order. Its expectations come from the shop's responses and from Stripe, and never from the
// shop's tables. It is not safe for concurrent use.
type customer struct {
	*world
	random       *rand.Rand
	order        string
	account      *account
	webhooksLost bool // none of the order's webhooks arrive

	tabs     []*mockSession // every page that the shop has shown
	cents    int64          // the last price that the shop has shown
	canceled bool           // the shop has confirmed a cancellation
	history  []string       // for the report of a failure
}

// newCustomer places an order. n selects the customer's random choices.
func (w *world) newCustomer(n int) *customer {
	o, ok := w.request(http.MethodPost, "/orders")
	require.True(w.t, ok)
	a := &account{order: o.ID, fault: noFault}
	w.stripe.locked(func() { w.stripe.accounts[o.ID] = a })
	return &customer{world: w, random: rand.New(rand.NewPCG(*seed, uint64(n))), order: o.ID, account: a, cents: o.Cents}
}

func (c *customer) record(format string, args ...any) {
	c.history = append(c.history, fmt.Sprintf(format, args...))
}

// expect fails the test with the customer's history, unless ok is true.
func (c *customer) expect(ok bool, format string, args ...any) {
	c.t.Helper()
	if !ok {
		c.t.Errorf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(c.history, "\n"))
	}
}

// click presses the button "pay", "express" or "cancel" during a fault, and checks the response.
func (c *customer) click(button string, f fault) {
	c.stripe.locked(func() { c.account.fault = f })
	defer c.stripe.locked(func() { c.account.fault = noFault })
	clicks := 1
	switch f {
	case doubleClick:
		clicks = 2
	case failedCommit:
		c.exec(`insert into failing values ($1)`, c.order)
		defer c.exec(`delete from failing where id = $1`, c.order)
	}
	var requests sync.WaitGroup
	for range clicks {
		requests.Go(func() {
			o, ok := c.request(http.MethodPost, "/orders/"+c.order+"/"+button)
			c.stripe.locked(func() {
				c.record("%s (%s): %q", button, f, o.Status)
				c.expect(ok || f.allowsError(), "%s has failed", button)
				if ok {
					c.read(button, o)
				}
			})
		})
	}
	requests.Wait()
}

// read remembers a response. A button must work, unless the order is canceled or has a payment.
// The caller holds the mock's lock.
func (c *customer) read(button string, o orderView) {
	page := c.stripe.sessions[o.Page]
	if page != nil && !slices.Contains(c.tabs, page) {
		c.tabs = append(c.tabs, page)
	}
	c.cents = o.Cents
	if o.Status == orderCanceled {
		c.canceled = true
	}
	if c.canceled || slices.ContainsFunc(c.tabs, (*mockSession).hasPayment) {
		return
	}
	switch button {
	case "pay":
		c.expect(page != nil && page.status == "open", "pay has shown no open page")
	case "express":
		c.expect(o.Cents == standardPrice+expressFee, "express has not added its fee once")
	case "cancel":
		c.expect(c.canceled, "cancel has not canceled the order")
	}
}

// try makes a random one of those transitions that the session allows, if there is one.
func (c *customer) try(s *mockSession, transitions ...transition) {
	c.stripe.locked(func() {
		for _, i := range c.random.Perm(len(transitions)) {
			applied := s.apply(transitions[i])
			if applied {
				c.record("page %d: %s", slices.Index(c.account.sessions, s), transitions[i].name)
				return
			}
		}
	})
}

// returnToShop follows Stripe's redirect, and returns the status that the shop shows.
func (c *customer) returnToShop() orderStatus {
	o, ok := c.request(http.MethodGet, "/orders/"+c.order+"/return")
	c.record("return: %q", o.Status)
	c.expect(ok, "return has failed")
	return o.Status
}

// deliverWebhooks sends each of the order's events with a probability, in any order, even if it was sent before.
func (c *customer) deliverWebhooks(probability float64) {
	if c.webhooksLost {
		return
	}
	var events [][]byte
	c.stripe.locked(func() { events = c.account.events })
	for _, i := range c.random.Perm(len(events)) {
		if c.random.Float64() < probability {
			c.record("webhook %d", i)
			c.deliver(events[i])
		}
	}
}

// audit compares the shop's tables with what Stripe has collected, and with what the customer was shown.
// Every session must have its outcome.
func (c *customer) audit() {
	var collected []string
	c.stripe.locked(func() {
		for _, s := range c.account.sessions {
			if s.intent == "succeeded" {
				collected = append(collected, fmt.Sprint(s.id, " pi_", s.id, " ", s.cents))
				c.expect(s.cents == c.cents, "the customer has paid %d for a price of %d", s.cents, c.cents)
				c.expect(!c.canceled, "the customer has paid for a canceled order")
			}
		}
	})
	c.expect(len(collected) <= 1, "the customer has paid %d times", len(collected))
	booked := c.texts(`select concat_ws(' ', session, intent, cents) from payments where order_id = $1`, c.order)
	c.expect(slices.Equal(booked, collected), "Stripe has collected %v, and the shop has booked %v", collected, booked)
	shipments := c.texts(`select order_id from shipments where order_id = $1`, c.order)
	c.expect(len(shipments) == len(collected), "the order has %d shipments for %d payments", len(shipments), len(collected))

	want := orderOpen
	switch {
	case c.canceled:
		want = orderCanceled
	case len(collected) > 0:
		want = orderPaid
	}
	o, _ := c.request(http.MethodGet, "/orders/"+c.order)
	c.expect(o.Status == want, "the order is %s instead of %s", o.Status, want)
}
