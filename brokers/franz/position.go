package franz

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackafter/ackafter/brokers/internal/offsets"
	"github.com/ackafter/ackafter/brokers/internal/window"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// A broker can reject the position of a partition because it has lost messages, but also because it is no longer the leader.
// The partition first settles what it has fetched, and then asks for the bounds of the log.

const (
	// recheckDelay is how long a partition waits before it fetches a rejected position again.
	recheckDelay = 250 * time.Millisecond
	// doubtMemory is the time without a rejection after which a fetch must have succeeded. franz-go reports no empty fetch.
	doubtMemory = 5 * time.Second
)

func isPositionError(err error) bool {
	_, diverged := errors.AsType[*kgo.ErrDataLoss](err)
	return diverged || errors.Is(err, kerr.OffsetOutOfRange)
}

// losePosition ends the buffer of p with cause, a position error. If the log has diverged while messages are unsettled,
// it ends the session instead, because the committed offset may still be valid.
func (s *session) losePosition(p *partition, cause error) {
	_, diverged := errors.AsType[*kgo.ErrDataLoss](cause)
	if diverged && !(p.buffer.isEmpty() && p.window.Progress().Idle) {
		s.end(fmt.Errorf("%s: %v: %w", p, cause, errRejoin))
		return
	}
	p.buffer.fail(cause)
}

// recoverPosition lets p continue after cause, a position error, or returns the error that ends the session. All
// messages of p must be settled.
func (s *session) recoverPosition(ctx context.Context, p *partition, cause error) error {
	at := p.position()
	if at.Offset < 0 { // franz-go has chosen it, and chooses again
		return fmt.Errorf("%s: %v: %w", p, cause, errRejoin)
	}
	if time.Since(p.rechecked) > doubtMemory {
		p.outOfRange = offsets.Doubt{}
	}
	log, known := listBounds(ctx, s.client, s.settings.isolation, []partitionID{p.partitionID})[p.partitionID]
	loss, diverged := errors.AsType[*kgo.ErrDataLoss](cause)
	switch {
	case !known:
	case diverged && loss.ResetTo < at.Offset:
		log.First = max(log.First, loss.ResetTo)
		return s.reset(p, at.Offset, log, offsets.Diverges(loss.ResetTo))
	case at.Offset < log.First, at.Offset > log.End && p.outOfRange.Confirmed():
		return s.reset(p, at.Offset, log, log.Lacks(at.Offset))
	}
	s.health.record(fmt.Errorf("%s: %w", p, cause))
	syncutil.Sleep(ctx, recheckDelay)
	p.rechecked = time.Now()
	p.buffer.resume(kgo.EpochOffset(at))
	return nil
}

// reset applies kgo.ConsumeResetOffset to p, whose offset is unusable for reason.
func (s *session) reset(p *partition, offset int64, log offsets.Bounds, reason string) error {
	if !isLogEnd(s.settings.reset) { // franz-go reports the error only if it does not apply another reset itself
		return outOfRange(p.partitionID, s.settings.group, offset, reason)
	}
	to := window.Position{Epoch: -1, Offset: s.starts.resetTarget(p.partitionID, p.start, offset, log, reason)}
	s.commits.lock() // a commit of the previous, higher offset must not follow
	defer s.commits.unlock()
	p.start.checkpoints.Restart(to.Offset)
	p.window.HoldUntilCommit()
	p.window.Restart(to, false)
	p.buffer.resume(kgo.EpochOffset(to))
	syncutil.Signal(s.commits.soon)
	return nil
}

// position returns where the log must be read. Its offset is negative if that is unknown.
func (p *partition) position() window.Position {
	if at := p.window.End(); at.Offset >= 0 || p.start.unplaced {
		return at
	}
	return window.Position(p.start.offset.EpochOffset())
}
