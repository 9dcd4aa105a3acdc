package drill

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// accounts is small, so that transfers contend.
const accounts = 50

// Order is a message body that transfers cents between two accounts. ID is also the message ID.
type Order struct {
	ID    string `json:"id"`
	From  int    `json:"from"`
	To    int    `json:"to"`
	Cents int64  `json:"cents"`
}

// NewOrders returns n random orders, numbered from first.
func NewOrders(first, n int, random *rand.Rand) []Order {
	orders := make([]Order, n)
	for i := range orders {
		from := random.IntN(accounts)
		orders[i] = Order{
			ID:    fmt.Sprintf("order-%06d", first+i),
			From:  from,
			To:    (from + 1 + random.IntN(accounts-1)) % accounts, // any other
			Cents: 1 + random.Int64N(10_000),
		}
	}
	return orders
}

// WithDuplicates repeats a share (0 to 1) of the orders at later positions, like a producer that
// missed some confirmations.
func WithDuplicates(orders []Order, share float64, random *rand.Rand) []Order {
	sent := slices.Clone(orders)
	for _, o := range orders {
		if random.Float64() < share {
			sent = append(sent, o)
		}
	}
	random.Shuffle(len(sent), func(i, j int) { sent[i], sent[j] = sent[j], sent[i] })
	return sent
}
