package franz

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

const (
	// transactionCheckInterval is how often transactionLoop sends its two requests.
	transactionCheckInterval = time.Minute
	// transactionWarnAfter is the default of kafka.Config.StallAfter.
	transactionWarnAfter = 5 * time.Minute
)

// The isolation levels of Kafka's protocol.
const (
	readUncommitted int8 = 0
	readCommitted   int8 = 1
)

// openTransaction is a producer's transaction that blocks the reads of a partition.
type openTransaction struct {
	offset   int64 // of its first record
	since    time.Time
	reported bool
}

// transactionLoop warns of transactions that stay open. It asks the brokers, because franz-go returns
// nothing for a fetch without records.
func (s *session) transactionLoop(ctx context.Context) {
	if s.settings.isolation != readCommitted {
		return
	}
	var open map[partitionID]*openTransaction
	for syncutil.Sleep(ctx, transactionCheckInterval) {
		open = s.checkTransactions(ctx, open)
	}
}

// checkTransactions returns the open transactions of the assigned partitions, given its previous result.
func (s *session) checkTransactions(ctx context.Context, previous map[partitionID]*openTransaction) map[partitionID]*openTransaction {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var ids []partitionID
	for _, p := range s.assigned() {
		ids = append(ids, p.partitionID)
	}
	// In the other order, a record that is written between the requests would look like an open transaction.
	ends := listOffsets(ctx, s.client, readUncommitted, timestampEnd, ids)
	readableEnds := listOffsets(ctx, s.client, readCommitted, timestampEnd, ids)

	open := map[partitionID]*openTransaction{}
	for _, id := range ids {
		end, hasEnd := ends[id]
		readable, hasReadable := readableEnds[id]
		known := previous[id]
		switch {
		case !hasEnd || !hasReadable: // a failed request proves nothing
			open[id] = known
		case readable >= end:
		case known == nil || known.offset != readable:
			open[id] = &openTransaction{offset: readable, since: time.Now()}
		default:
			open[id] = known
			s.reportTransaction(id, known)
		}
	}
	return open
}

// reportTransaction warns once, when the transaction has been open for too long.
func (s *session) reportTransaction(id partitionID, t *openTransaction) {
	if t.reported || time.Since(t.since) < transactionWarnAfter {
		return
	}
	t.reported = true
	remedy := fmt.Sprintf("`kafka-transactions describe-producers --topic %s --partition %d` names it, "+
		"and `abort` ends one that outlives its transaction.timeout.ms", id.topic, id.number)
	s.settings.Logger.Warn("a producer has an open transaction that blocks the reads of a partition",
		"partition", id.String(), "offset", t.offset, "since", t.since, "remedy", remedy)
}
