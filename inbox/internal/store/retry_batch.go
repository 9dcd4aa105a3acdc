package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/ackafter/ackafter/consumer"
)

// retryBatch is the messages of one transaction of a retrySession.
type retryBatch struct {
	// These fields are set before the transaction begins.
	limit    int  // of messages
	keyLimit int  // of messages per key
	leased   bool // the batch is one message under a lease
	chains   []*chain
	ids      []string
	keys     int        // chains with a key, each of which needs a lock
	size     int        // of the bodies
	ahead    aheadCause // of a leased message

	aheadFailures int // see plannedRow

	// These fields are set from PostgreSQL's responses.
	xid     string // the transaction's ID
	passed  string // the ID of the early head that a leased message passes, or empty
	version uint64 // of a leased message; see versionOf
	loaded  map[string]consumer.Failure
	calls   earlierCalls
	err     error // from taking or decoding the rows
}

// maxBatchBytes limits the bodies of a batch, unless it has only one.
const maxBatchBytes = 4 << 20

func (b *retryBatch) full() bool {
	return len(b.ids) >= b.limit || b.size >= maxBatchBytes || b.keys >= maxKeyLocks
}

// take adds as many of the first rows of c as fit, and reports whether any did.
func (b *retryBatch) take(c *chain) bool {
	c.taken = 0
	for _, r := range c.rows {
		alone := r.mayFail || r.needsLease
		if b.full() || c.taken == b.keyLimit || (alone && len(b.ids) > 0) {
			break
		}
		if alone {
			b.limit = 1
		}
		b.leased = b.leased || r.needsLease
		b.ahead = r.ahead
		b.aheadFailures = r.aheadFailures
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
func (b *retryBatch) has(id, key string) bool {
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

// failures returns the loaded messages in order.
func (b *retryBatch) failures() (fs []consumer.Failure) {
	for _, c := range b.chains {
		for _, r := range c.rows[:c.taken] {
			fs = append(fs, b.loaded[r.id])
		}
	}
	return fs
}

// split gives up the chains of a batch that failed, so that the blamed message runs alone next. If that
// ID is empty, each message does.
func (b *retryBatch) split(blamed string) []*chain {
	chains := b.chains
	b.chains = nil
	for _, c := range chains {
		c.continued = false
		for i, r := range c.rows[:c.taken] {
			c.rows[i].mayFail = blamed == "" || blamed == r.id
		}
	}
	return chains
}

// load adds a message that scanMessage has returned.
func (b *retryBatch) load(f consumer.Failure, err error) {
	b.loaded[f.Message.ID] = f
	b.err = cmp.Or(b.err, err)
}

// scanMessage decodes messageColumns in the binary format, and returns the columns that follow them.
// The text format would depend on bytea_output and DateStyle.
func (s *session) scanMessage(values [][]byte) (f consumer.Failure, more [][]byte, err error) {
	f = consumer.Failure{
		Reason:     consumer.Reason(values[1]),
		Error:      string(values[2]),
		Attempts:   intOf(values[3]),
		Properties: string(values[13]),
	}
	f.Message = &consumer.Message{
		ID:       string(values[0]),
		Type:     string(values[4]),
		Topic:    string(values[5]),
		Key:      slices.Clone(values[6]),
		Body:     slices.Clone(values[7]),
		Position: string(values[11]),
		Attempt:  f.Attempts + 1,
	}
	var keys, headers [][]byte
	var sent *time.Time
	types := s.conn.Pooled.Conn().TypeMap()
	err = errors.Join(
		types.Scan(pgtype.ByteaArrayOID, pgtype.BinaryFormatCode, values[8], &keys),
		types.Scan(pgtype.ByteaArrayOID, pgtype.BinaryFormatCode, values[9], &headers),
		types.Scan(pgtype.TimestamptzOID, pgtype.BinaryFormatCode, values[10], &sent),
		types.Scan(pgtype.IntervalOID, pgtype.BinaryFormatCode, values[12], &f.Age))
	for i := range min(len(keys), len(headers)) {
		f.Message.Headers = append(f.Message.Headers, consumer.Header{Key: string(keys[i]), Value: headers[i]})
	}
	if sent != nil {
		f.Message.Time = sent.Local() // whatever the pool's ScanLocation is; Failure.Properties has any other zone
	}
	return f, values[14:], err
}

func intOf(value []byte) int { return int(int32(binary.BigEndian.Uint32(value))) }
