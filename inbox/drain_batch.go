package inbox

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/ackafter/ackafter/consumer"
)

// drainBatch is the messages of one transaction of a drainSession.
type drainBatch struct {
	// These fields are set before the transaction begins.
	limit  int // of messages
	chains []*chain
	ids    []string
	keys   int // chains with a key, each of which needs a lock
	size   int // of the bodies

	// These fields are set from PostgreSQL's responses.
	xid    string // the transaction's ID
	loaded map[string]consumer.Failure
	err    error // from decoding a row
}

func (b *drainBatch) full() bool {
	return len(b.ids) >= b.limit || b.size >= maxDrainBytes
}

// take adds as many of the first rows of c as fit, and reports whether any did.
func (b *drainBatch) take(c *chain) bool {
	for _, r := range c.rows {
		if b.full() || (r.single && len(b.ids) > 0) {
			break
		}
		if r.single {
			b.limit = 1
		}
		b.ids = append(b.ids, r.id)
		b.size += r.size
		c.taken++
	}
	if c.taken == 0 {
		return false
	}
	if c.key != "" {
		b.keys++
	}
	b.chains = append(b.chains, c)
	return true
}

// has reports whether the message was loaded, and still has the key with the given hash.
func (b *drainBatch) has(id, key string) bool {
	f, ok := b.loaded[id]
	if !ok {
		return false
	}
	if len(f.Message.Key) == 0 {
		return key == ""
	}
	sum := sha256.Sum256(f.Message.Key)
	return hex.EncodeToString(sum[:]) == key
}
