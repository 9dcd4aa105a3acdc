package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"
)

// order is the body of a message, of 1 KiB as JSON.
type order struct {
	At      int64  `json:"at"` // when it was published, Unix nanoseconds
	ID      string `json:"id"`
	Account int    `json:"account"`
	Amount  int    `json:"amount"`
	Fail    bool   `json:"fail"`
}

const (
	bodyBytes = 1024
	accounts  = 1000
	// repeatedAfter is the distance between a message and its duplicate. It exceeds the batch
	// size, so only the database can detect the duplicate.
	repeatedAfter = 997
)

// expected is what the database holds after a case.
type expected struct{ effects, processed, failed int }

// orders returns n deliveries for a case, including duplicates. They go to its partitions in rotation.
func orders(c benchCase, n int) []order {
	now := time.Now()
	random := rand.New(rand.NewPCG(1, 2))
	all := make([]order, 0, n)
	for i := range n {
		if c.Duplicates > 0 && i%(100/c.Duplicates) == 1 {
			all = append(all, all[max(0, i-repeatedAfter)])
			continue
		}
		o := order{At: now.UnixNano(), ID: randomID(random), Amount: 1}
		o.Fail = c.Failing > 0 && i%(100/c.Failing) == 50
		if !c.HotKey {
			o.Account = random.IntN(accounts/c.lanes())*c.lanes() + i%c.lanes()
		}
		if c.UUIDv7 { // ten messages per millisecond
			ms := now.UnixMilli() + int64(i/10)
			o.ID = fmt.Sprintf("%08x-%04x-7%s-8%s", ms>>16, ms&0xffff, o.ID[15:18], o.ID[20:])
		}
		all = append(all, o)
	}
	return all
}

// expect returns what the database holds after a case has received the deliveries.
func expect(c benchCase, deliveries []order) (want expected) {
	seen := map[string]bool{}
	for _, o := range deliveries {
		switch {
		case seen[o.ID]:
		case o.Fail:
			want.failed++
		case !c.AllOld:
			want.effects++
		}
		seen[o.ID] = true
	}
	switch {
	case c.Stored: // every turn retries the same messages
		want.processed = c.Turn
	case c.Kind != kindRiver && c.Kind != kindDBOS: // which keep their own records
		want.processed = len(seen) // failed messages also have a deduplication record
	}
	return want
}

// randomID returns an ID with the format and index distribution of a UUID.
func randomID(r *rand.Rand) string {
	a := r.Uint64()
	b := r.Uint64()
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", a>>32, a>>16&0xffff, a&0xffff, b>>48, b&0xffffffffffff)
}

// hash returns the body hash that the inbox stores.
func (o order) hash() []byte {
	sum := sha256.Sum256(o.body())
	return sum[:16]
}

// key returns the account, which is both the ordering key and the Kafka partition key.
func (o order) key() string { return strconv.Itoa(o.Account) }

// body returns o as JSON, with the timestamp at a fixed offset.
func (o order) body() []byte {
	b := fmt.Appendf(make([]byte, 0, bodyBytes), `{"at":%d,"id":%q,"account":%d,"amount":%d,"fail":%v,"pad":"`,
		o.At, o.ID, o.Account, o.Amount, o.Fail)
	b = append(b, bytes.Repeat([]byte{'x'}, bodyBytes-len(b)-2)...)
	return append(b, `"}`...)
}

// publishedAt reads the time of a body.
func publishedAt(body []byte) time.Time {
	n, _ := strconv.ParseInt(string(body[6:25]), 10, 64)
	return time.Unix(0, n)
}

func decode(body []byte) (o order, err error) {
	err = json.Unmarshal(body, &o)
	return o, err
}
