package consumer

import (
	"context"
	"fmt"
	"slices"

	"github.com/ackafter/ackafter/internal/replay"
)

// withReplay returns the context for a BatchHandler, whose steps and events belong to no single message.
// It counts as a replay if any of ms may have run before a restore, and as being as old as the first.
func withReplay(ctx context.Context, ms []*Message) context.Context {
	ends := replay.EndsFrom(ctx)
	var oldest *Message
	for _, m := range ms {
		if ends.Covers(m.Position) && (oldest == nil || sentAt(m).Before(sentAt(oldest))) {
			oldest = m
		}
	}
	if oldest == nil {
		return ctx
	}
	return replay.With(ctx, replay.Message{Time: sentAt(oldest)})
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
