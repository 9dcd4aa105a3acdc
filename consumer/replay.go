package consumer

import (
	"context"
	"fmt"
	"slices"

	"github.com/ackafter/ackafter/internal/replay"
	"github.com/ackafter/ackafter/internal/sourcelink"
)

// replayOf reports whether m, which may be nil, may have run before a restore.
func (s *handlerScope) replayOf(ctx context.Context, m *Message) (replayed replay.Message, ok bool) {
	if m == nil {
		return replayed, false
	}
	if sent := sentAt(m); replay.RangeFrom(ctx).Covers(m.Position, sent) {
		return replay.Message{Time: sent}, true
	}
	mark, marked := m.Headers.Lookup(replay.Header)
	if !marked {
		return replayed, false
	}
	_ = replayed.Time.UnmarshalText(mark) // it stays zero if the mark has no time
	// Only a local consumer has gone back in time with the writer.
	_, local := optional[sourcelink.Local](s.source.source)
	return replayed, local
}

// withReplay returns the context for a BatchHandler, whose steps and events belong to no single message.
// It counts as a replay if any of ms may have run before a restore, and as being as old as the oldest.
func (s *handlerScope) withReplay(ctx context.Context, ms []*Message) context.Context {
	var oldest replay.Message
	var found bool
	for _, m := range ms {
		if replayed, ok := s.replayOf(ctx, m); ok && (!found || replayed.Time.Before(oldest.Time)) {
			oldest, found = replayed, true
		}
	}
	if !found {
		return ctx
	}
	return replay.With(ctx, oldest)
}

// headerKey is where a message keeps a key that is not its Key.
const headerKey = "ackafter-key"

// releaseReplayedCopy takes the key from a mismatch that its producer wrote again after a restore, and
// returns the error to store. The first copy has had its turn, so later messages need not wait for this one.
func releaseReplayedCopy(m *Message, err error) error {
	if _, marked := m.Headers.Lookup(replay.Header); !marked {
		return err
	}
	if _, present := m.Headers.Lookup(headerKey); !present && len(m.Key) > 0 {
		m.Headers = append(slices.Clip(m.Headers), Header{Key: headerKey, Value: m.Key})
	}
	m.Key = nil
	return replayedCopyError{}
}

// replayedCopyError is an ErrMismatch with another cause than the text of that error names.
type replayedCopyError struct{}

func (replayedCopyError) Error() string {
	return fmt.Sprintf("the producer wrote this event again after a restore of its database (header %s), with another body: "+
		"the first copy has arrived, so compare the two and discard this one", replay.Header)
}

func (replayedCopyError) Unwrap() error { return ErrMismatch }
