package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/txguard"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// Claim implements inbox.Inbox.Claim.
func (in *Inbox) Claim(ctx context.Context, tx pgx.Tx, subscriber string, m *consumer.Message) (consumer.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, in.cfg.ClaimTimeout)
	defer cancel()
	txguard.SetMessage(tx, m)
	tag, err := tx.Exec(ctx, in.sql.claimOne, subscriber, m.ID, m.Hash)
	if err != nil {
		return 0, err
	}
	if tag.RowsAffected() == 1 {
		return consumer.Processed, nil
	}
	var hash []byte
	err = tx.QueryRow(ctx, in.sql.lookup, pgx.QueryExecModeDescribeExec, subscriber, []string{m.ID}).Scan(nil, &hash, nil, nil)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return 0, fmt.Errorf("inbox: %w: the row of message %.100q was deleted just now", consumer.ErrContention, m.ID)
	case err != nil:
		return 0, err
	case HashesDiffer(m.Hash, hash):
		return consumer.Mismatch, nil
	}
	tag, err = tx.Exec(ctx, in.expand(removeBehindSQL), subscriber, m.ID)
	if err != nil {
		return 0, err
	}
	if tag.RowsAffected() == 1 {
		return consumer.Processed, nil
	}
	return consumer.Duplicate, nil
}

// A message that is retried while it still has no ID takes effect under "unidentified:" plus its
// log position. If the log is replayed after Config.MessageID was corrected, the message arrives
// under an ID that was never claimed. The retry therefore also inserts a position record into
// processed_messages, which later claims look up. The message's own record cannot serve: it also
// exists for a message that was discarded and must run when it is replayed. If the replay comes
// first, it inserts the position record, and the retry looks it up.
//
// Both prefixes, positionID and BodyHash are stored data.
const (
	unidentifiedPrefix = inboxlink.GeneratedIDPrefix
	positionPrefix     = unidentifiedPrefix + "applied:"
)

// positionID hashes position so that the ID has a bounded length.
func positionID(position string) string {
	return fmt.Sprintf("%s%x", positionPrefix, sha256.Sum256([]byte(position)))
}

// BodyHash does not depend on consumer.Config.Hash, which may change along with the ID.
func BodyHash(m *consumer.Message) []byte {
	sum := sha256.Sum256(m.Body)
	return sum[:16]
}

// positionRecord returns the position record for a stored message, or nil if the message has a
// real ID or no log position.
func positionRecord(m *consumer.Message) *consumer.Message {
	position, unidentified := strings.CutPrefix(m.ID, unidentifiedPrefix)
	if !unidentified || !strings.Contains(position, "@") {
		return nil
	}
	return &consumer.Message{ID: positionID(position), Hash: BodyHash(m)}
}

// hasPositions is true if position records of the subscriber $1 exist or can be inserted by a retry.
// Including the latter lets every worker learn of them in advance.
const hasPositions = `(select true from {processed}` + inIndexOrder + ` where subscriber_id = $1::text
		and message_id between '` + positionPrefix + `' and rtrim('` + positionPrefix + `', ':') || ';'
		and message_id like '` + positionPrefix + `%' order by message_id limit 1) is true
	or (select true from ` + unidentifiedRows + `
		and message_id like '` + unidentifiedPrefix + `%@%' order by message_id limit 1) is true`

// unidentifiedRows selects the stored messages of the subscriber $1 that have no ID, through the primary key.
const unidentifiedRows = `{failed}` + inIndexOrder + ` where subscriber_id = $1::text
		and message_id between '` + unidentifiedPrefix + `' and rtrim('` + unidentifiedPrefix + `', ':') || ';'`
