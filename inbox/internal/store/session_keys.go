package store

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// A new message and a delayed retry of its key exclude each other through an advisory lock on the key,
// which ends with the transaction. A retry takes it exclusively, and a claim takes it in shared mode.
//
// The server's lock table is small, so a batch locks only those keys that have a row in failed_messages.
// No other key can be retried meanwhile, because a stream starts a message only after it has stored
// the earlier ones with the same key.
//
// With KeepOrder, no handler runs for a new message of such a key. The claim then leaves a draining key
// unlocked, because a retry skips a locked key, and storing new messages would keep interrupting the drain.

// maxKeyLocks is the number of keys that one transaction locks at most. It does not exceed the default of
// max_locks_per_transaction.
const maxKeyLocks = 64

// Behind implements inbox.Inbox.Behind.
func (in *Inbox) Behind(ctx context.Context, tx pgx.Tx, subscriber string, m *consumer.Message) (behind bool, err error) {
	if keys := txguard.AttemptOf(tx).Keys; keys != nil {
		return keys[string(m.Key)] != inboxlink.Free, nil
	}
	err = tx.QueryRow(ctx, in.expand(behindSQL), subscriber, m.Key).Scan(&behind)
	return behind, err
}

// claimedKeys is what a claim learned about the keys of its messages.
type claimedKeys struct {
	states   map[string]inboxlink.KeyState // lacks free keys; nil without KeepOrder
	unlocked map[string]bool               // keys that need the lock and did not get it
}

func (k *claimedKeys) setUnlocked(key []byte) {
	if k.unlocked == nil {
		k.unlocked = map[string]bool{}
	}
	k.unlocked[string(key)] = true
}

// distinctKeys returns the nonempty keys of ms. It removes only adjacent repetitions, because the
// runner sorts its batches by key and any others are harmless.
func distinctKeys(ms []*consumer.Message) (keys [][]byte) {
	for _, m := range ms {
		if len(m.Key) > 0 && (len(keys) == 0 || !slices.Equal(keys[len(keys)-1], m.Key)) {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// addKeyWait waits for the lock on the only key of c. A waiting transaction is served before the next
// retry, so an endless series of them cannot starve a new message. It must precede the insert, which
// sets the usual lock timeout.
func (s *session) addKeyWait(p *pipeline.Pipeline, c *claim) {
	keys := distinctKeys(c.ms)
	if s.options.KeyWait == 0 || len(keys) != 1 {
		return
	}
	wait := min(s.options.KeyWait, s.in.cfg.LockTimeout)
	p.Add("select pg_catalog.set_config('lock_timeout', $1::text, true)", strconv.FormatInt(pgtext.Milliseconds(wait), 10)).
		OnRow = func([][]byte) { c.keys.setUnlocked(keys[0]) }
	p.Add(s.in.expand(awaitSharedSQL), s.subscriber, keys[0]).OnRow = func([][]byte) { c.keys.unlocked = nil }
}

// addKeyLookup locks the keys of c and reads their states. It must follow the insert, so that it sees
// a message that was set aside while the insert waited.
func (s *session) addKeyLookup(p *pipeline.Pipeline, c *claim) {
	keys := distinctKeys(c.ms)
	if s.options.KeepOrder {
		c.keys.states = map[string]inboxlink.KeyState{}
	}
	keepOrder := strconv.FormatBool(s.options.KeepOrder)
	switch {
	case len(keys) == 0:
	case len(keys) == 1 && !s.options.KeepOrder:
		p.Add(s.in.sql.tryShared, s.subscriber, keys[0]).OnRow = func(values [][]byte) {
			if !isTrue(values[0]) {
				c.keys.setUnlocked(keys[0])
			}
		}
	case len(keys) == 1:
		p.Add(s.in.sql.storedKey, s.subscriber, keys[0], keepOrder).OnRow = c.keys.scan
	default:
		p.Add(s.in.sql.storedKeys, s.subscriber, keys, keepOrder).OnRow = c.keys.scan
	}
}

// scan reads a row of storedKeysSQL.
func (k *claimedKeys) scan(values [][]byte) {
	key, draining, locked := values[0], values[1], values[2]
	if !isTrue(locked) {
		k.setUnlocked(key)
	}
	if k.states == nil {
		return
	}
	k.states[string(key)] = inboxlink.Blocked
	if isTrue(draining) {
		k.states[string(key)] = inboxlink.Draining
	}
}

func isTrue(value []byte) bool { return len(value) == 1 && value[0] == 1 }

// checkKeysFree returns an error that wraps a *inboxlink.BusyError if one of ms could overlap a retry.
// With KeepOrder, the runner starts no message whose key has a stored one.
func (s *session) checkKeysFree(c *claim, ms []*consumer.Message) error {
	if s.options.KeepOrder || len(c.keys.unlocked) == 0 {
		return nil
	}
	if !slices.ContainsFunc(ms, func(m *consumer.Message) bool { return c.keys.unlocked[string(m.Key)] }) {
		return nil
	}
	return fmt.Errorf("inbox: claim: %w: %w", consumer.ErrContention, &inboxlink.BusyError{Keys: c.keys.unlocked})
}

// knownDuplicates returns the plain duplicates among c.ms, if the runner needs them before the commit.
// With KeepOrder, a mismatch is set aside, so the next message of its key must not run in the same batch.
func (s *session) knownDuplicates(ctx context.Context, c *claim) (map[*consumer.Message]bool, error) {
	var needed bool
	c.each(func(n int, m *consumer.Message, isFresh bool) {
		hasSuccessor := n+1 < len(c.ms) && len(m.Key) > 0 && slices.Equal(m.Key, c.ms[n+1].Key)
		needed = needed || (!isFresh && hasSuccessor)
	})
	if !needed {
		return nil, nil
	}
	if _, existing := c.split(); len(existing) > 0 {
		ctx, cancel := context.WithTimeout(ctx, s.in.cfg.ClaimTimeout)
		defer cancel()
		p := pipeline.New()
		s.addLookup(p, c, existing)
		if err := s.send(ctx, p); err != nil {
			return nil, s.classifyClaimError(ctx, err)
		}
	}
	duplicates := map[*consumer.Message]bool{}
	for i, verdict := range c.verdicts() {
		duplicates[c.ms[i]] = verdict == consumer.Duplicate
	}
	return duplicates, nil
}

// keysToUnblock returns the keys of the messages among fs that were stored behind a message which may
// have finished meanwhile. That cannot happen to a blocked key while the claim holds its lock.
func (k *claimedKeys) keysToUnblock(fs []consumer.Failure) [][]byte {
	var ms []*consumer.Message
	for _, f := range fs {
		key := f.Message.Key
		if f.Reason == consumer.ReasonBehind && (k.states[string(key)] != inboxlink.Blocked || k.unlocked[string(key)]) {
			ms = append(ms, f.Message)
		}
	}
	return distinctKeys(ms)
}
