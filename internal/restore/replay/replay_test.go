package replay

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The sent message was lost, and is read again 20 minutes later.
var (
	sent     = time.Date(2026, 3, 1, 23, 50, 0, 1, time.UTC)
	restored = sent.Add(20 * time.Minute)
)

func TestMarkedTimersOfAChain(t *testing.T) {
	t.Parallel()
	after := func(d time.Duration) func(time.Time) time.Time {
		return func(now time.Time) time.Time { return now.Add(d) }
	}
	midnight := func(now time.Time) time.Time { return now.Truncate(24 * time.Hour).Add(24 * time.Hour) }
	for name, c := range map[string]struct {
		sent   time.Time
		next   func(now time.Time) time.Time
		marked int
	}{
		"every six minutes":     {sent, after(6 * time.Minute), 4},
		"monthly":               {sent, after(720 * time.Hour), 1},
		"at midnight":           {sent, midnight, 1}, // the lost copy of the first has run
		"weekly, of any age":    {time.Time{}, after(168 * time.Hour), 5},
		"sent by a clock ahead": {restored.Add(time.Hour), after(time.Second), 1},
	} {
		m, now := Message{Time: c.sent, Until: restored}, restored
		marked := 0
		for ; marked < 100; marked++ {
			command, ok := m.Successor(time.Time{}, now)
			require.True(t, ok, name)
			require.Equal(t, m, command, name)
			due := c.next(now)
			timer, ok := command.Successor(due, now)
			if !ok {
				break
			}
			now = due.Add(time.Millisecond + 1)
			m = ParseMark(timer.Mark(), now)
		}
		require.Equal(t, c.marked, marked, name)
	}
}

// The lost copy drew a delay of a minute and has run. This one draws an hour.
func TestFirstTimerIsMarkedWhateverItsDelay(t *testing.T) {
	t.Parallel()
	timer, replayed := Message{Time: sent, Until: restored}.Successor(restored.Add(time.Hour), restored)
	require.True(t, replayed)
	require.Equal(t, sent, timer.Time)
}

func TestStoredMarks(t *testing.T) {
	t.Parallel()
	now := restored.Add(time.Hour)
	for value, want := range map[string]Message{
		"true":                           {Until: now},
		"2026-03-01T23:50:00.000000001Z": {Time: sent, Until: now},
		"true until=2026-03-02T00:10:00.000000001Z":                                          {Until: restored},
		"2026-03-01T23:50:00.000000001Z until=2026-03-02T00:10:00.000000001Z timer calendar": {Time: sent, Until: restored, Timer: true, Calendar: true},
		"yesterday until=soon": {Until: now},
	} {
		require.Equal(t, want, ParseMark(value, now), value)
	}
}

func FuzzParseMark(f *testing.F) {
	f.Add("2026-03-01T23:50:00+01:00 until=2026-03-02T00:10:00Z calendar")
	f.Fuzz(func(t *testing.T, value string) {
		m := ParseMark(ParseMark(value, restored).Mark(), restored)
		require.Equal(t, m.Mark(), ParseMark(m.Mark(), sent).Mark())
	})
}

func TestOnlyAnUnreachedMessageWithAKeyIsNew(t *testing.T) {
	t.Parallel()
	r := Range{Unreached: map[string]Offsets{"orders/3": {First: 10, End: 20}}}
	for position, want := range map[string]bool{
		"orders/3@10": true, "orders/3@19": true,
		"orders/3@9": false, "orders/3@20": false, "orders/2@0": false, "orders/3": false,
	} {
		require.Equal(t, want, r.IsNew(position, []byte("k")), position)
		require.False(t, r.IsNew(position, nil), position)
	}
}

func TestCoversMark(t *testing.T) {
	r := Range{Ends: Ends{"orders/0": 5}, Before: restored}
	require.True(t, r.CoversMark("", Message{Time: sent}))
	require.True(t, r.CoversMark("", Message{}), "an unknown time may be early enough")
	require.False(t, r.CoversMark("", Message{Time: restored.Add(time.Hour)}), "only the producer was restored since")
	require.False(t, Range{}.CoversMark("", Message{}), "this database was never restored")
	require.False(t, r.CoversMark("orders/0@7", Message{Time: sent}), "the offset decides")
}
