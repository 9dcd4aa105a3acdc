package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"
)

// order is the body of a message, of 1 KiB as JSON.
type order struct {
	ID      string `json:"id"`
	Account int    `json:"account"`
	Amount  int    `json:"amount"`
}

const (
	bodyBytes = 1024
	accounts  = 1000
)

// orders returns n messages for a case.
func orders(c benchCase, n int) []order {
	now := time.Now()
	random := rand.New(rand.NewPCG(1, 2))
	all := make([]order, n)
	for i := range all {
		id := randomID(random)
		if c.UUIDv7 { // ten messages per millisecond
			ms := now.UnixMilli() + int64(i/10)
			id = fmt.Sprintf("%08x-%04x-7%s-8%s", ms>>16, ms&0xffff, id[15:18], id[20:])
		}
		all[i] = order{ID: id, Account: random.IntN(accounts), Amount: 1}
		if c.CallTime > 0 { // only ackafter keeps the order of an account, so concurrent calls must not share one
			all[i].Account = i % accounts
		}
	}
	return all
}

// randomID returns an ID with the format and index distribution of a UUID.
func randomID(r *rand.Rand) string {
	a := r.Uint64()
	b := r.Uint64()
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", a>>32, a>>16&0xffff, a&0xffff, b>>48, b&0xffffffffffff)
}

// key returns the account, which is the ordering key.
func (o order) key() string { return strconv.Itoa(o.Account) }

// body returns o as padded JSON.
func (o order) body() []byte {
	b := fmt.Appendf(make([]byte, 0, bodyBytes), `{"id":%q,"account":%d,"amount":%d,"pad":"`, o.ID, o.Account, o.Amount)
	b = append(b, bytes.Repeat([]byte{'x'}, bodyBytes-len(b)-2)...)
	return append(b, `"}`...)
}

func decode(body []byte) (o order, err error) {
	err = json.Unmarshal(body, &o)
	return o, err
}
