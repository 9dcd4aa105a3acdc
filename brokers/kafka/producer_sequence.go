package kafka

import (
	"context"
	"errors"
	"math"

	"github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// sequence makes the batches of one partition idempotent. The zero value needs a producer ID.
//
// Each partition has its own producer ID. A resent batch keeps its sequence number, so the broker stores it once.
// After a batch is given up, the next one has a higher epoch (KIP-360), so the broker rejects the old one if it arrives late.
type sequence struct {
	next      *wire.Sequence // nil if a new producer ID is needed
	origin    wire.Origin    // where the producer ID was issued
	unsettled bool           // a batch was sent with next and is not confirmed
}

// newSequence asks a broker for a producer ID. With an error, it returns the zero value.
func newSequence(ctx context.Context, c *wire.Client, broker int32, origin wire.Origin) (sequence, error) {
	first, err := c.NewSequence(ctx, broker)
	s := sequence{next: &first, origin: origin}
	switch {
	case errors.Is(err, wire.ErrNoIdempotence):
		s.disableIdempotence()
	case err != nil:
		return sequence{}, err
	}
	return s, nil
}

// validIn reports whether s may be used for a log. A mirror or a rebuilt cluster may have given the same ID to
// another producer. It could then take a batch for a duplicate, and confirm it without storing it.
func (s *sequence) validIn(origin wire.Origin) bool { return s.next != nil && s.origin == origin }

func (s *sequence) idempotent() bool { return s.next.Producer >= 0 }

// use returns the sequence for a batch that is about to be sent.
func (s *sequence) use() wire.Sequence {
	s.unsettled = true
	return *s.next
}

// confirm records that the broker has stored the batch.
func (s *sequence) confirm(records int) {
	s.unsettled = false
	if s.idempotent() {
		s.next.Next = (s.next.Next + int32(records)) & math.MaxInt32
	}
}

// giveUp fences the batch, if it was sent. Reusing its sequence number instead could make the broker discard a
// different batch as its duplicate.
func (s *sequence) giveUp() {
	if !s.unsettled {
		return
	}
	s.unsettled = false
	if !s.idempotent() || s.next.Epoch >= math.MaxInt16-1 {
		s.next = nil
		return
	}
	s.next.Epoch++
	s.next.Next = 0
}

// prepareRetry reports whether another attempt should follow, and updates s for it.
func (s *sequence) prepareRetry(err error, attempt int) bool {
	var code kafka.Error
	_ = errors.As(err, &code)
	switch code {
	case kafka.NotLeaderForPartition, kafka.UnknownTopicOrPartition, kafka.BrokerNotAvailable, kafka.GroupLoadInProgress:
	case kafka.OutOfOrderSequenceNumber, kafka.UnknownProducerId, kafka.InvalidProducerEpoch, kafka.InvalidProducerIDMapping,
		kafka.ProducerFenced, kafka.DuplicateSequenceNumber:
		// The broker's state of this producer is lost or differs. Kafka confirms a resent batch without
		// an error, so DuplicateSequenceNumber does not prove that this batch is stored.
		*s = sequence{}
	case kafka.UnsupportedForMessageFormat, kafka.ClusterAuthorizationFailed:
		s.disableIdempotence()
	case kafka.NotEnoughReplicas, kafka.InvalidMessage:
		// These precede the append, and tend to last. Only an earlier attempt can have stored the batch.
		return attempt > 1 && s.resendIsDeduplicated()
	default:
		// The leader may have appended the batch, as with RequestTimedOut, NotEnoughReplicasAfterAppend and
		// KafkaStorageError. The caller's retry would have a new epoch, and store it again.
		transient := code.Temporary() || code == kafka.ReplicaNotAvailable || code == kafka.Unknown
		return transient && s.resendIsDeduplicated()
	}
	return true
}

// resendIsDeduplicated reports whether the batch was sent with a sequence number that the broker would recognize.
func (s *sequence) resendIsDeduplicated() bool { return s.unsettled && s.idempotent() }

// disableIdempotence lasts until the next batch fails.
func (s *sequence) disableIdempotence() {
	s.next = &wire.Sequence{Producer: -1, Epoch: -1, Next: -1}
}
