package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/workers/heartbeat"
)

// After a bulk retry, the failed messages succeed first. Those that were behind them are then the
// only ones left, and an operator must not be told that the incident is over.
func TestBlockedMessagesAreReportedUntilTheyAreProcessed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		setAside SetAside
		level    Level
		text     string
	}{
		"a backlog": {
			setAside: SetAside{Blocked: Count{N: 817}},
			level:    Warning,
			text:     "817 messages were blocked by an earlier one with the same key, and will be processed in order",
		},
		"its last message": {
			setAside: SetAside{Blocked: Count{N: 1}},
			level:    Note,
			text:     "1 message was blocked by an earlier one with the same key, and will be processed in order",
		},
		"behind a postponed message": {
			setAside: SetAside{Blocked: Count{N: 817}, Postponed: Count{N: 1}},
			level:    Note,
			text:     "817 messages were blocked by an earlier one with the same key, and will be processed in order",
		},
		"behind a failed message": {
			setAside: SetAside{Blocked: Count{N: 817}, Retrying: Count{N: 1}},
			level:    Warning,
			text:     "1 message has failed and will be retried; 817 later ones with the same keys are blocked",
		},
	} {
		s := Status{Subscribers: []*Subscriber{{Name: "billing", SetAside: c.setAside}}}
		s.judge()
		require.Len(t, s.Findings, 1, name)
		require.Equal(t, Retrying, s.Findings[0].Code, name)
		require.Equal(t, c.level, s.Findings[0].Level, name)
		require.Equal(t, c.text, s.Findings[0].Text, name)
	}
}

func TestBlockedMessagesOfAPausedSubscriberWaitForItsResume(t *testing.T) {
	t.Parallel()
	paused := &Subscriber{Name: "billing", SetAside: SetAside{Blocked: Count{N: 817}}, Pauses: []heartbeat.Pause{{}}}
	s := Status{Subscribers: []*Subscriber{paused}}
	s.judge()
	require.Equal(t, Retrying, s.Findings[0].Code)
	require.Equal(t, "They wait for the end of the pause.", s.Findings[0].Advice)
}
