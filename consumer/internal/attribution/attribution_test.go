package attribution

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func newTracker(events *[]string) *Tracker {
	return &Tracker{
		Timeout:     time.Minute,
		Delay:       func(int, Failure) time.Duration { return time.Second },
		OnUndecided: func(error) { *events = append(*events, "undecided") },
		OnPause:     func(error) { *events = append(*events, "pause") },
		OnResume:    func(time.Duration) { *events = append(*events, "resume") },
	}
}

func TestIsolated(t *testing.T) {
	t.Parallel()
	// In a script, a letter is a failure of that message, in upper case if it must count.
	// "+" is a commit, and "." is a little more than the timeout.
	for name, c := range map[string]struct {
		script   string
		diskFull bool
	}{
		"nothing commits":                      {script: "aaaaaaaa"},
		"commit before the first failure":      {script: "+aa"},
		"commit between failures":              {script: "a+AA"},
		"known error counts until many fail":   {script: "a+ABCDEfg"},
		"timeout needs enough tries":           {script: "a.aaaaA"},
		"timeout grows with failed messages":   {script: "abcdeaaaa....a.A"},
		"full disk needs a commit per attempt": {script: "a+Aaab+A", diskFull: true},
		"full disk has a longer timeout":       {script: "aaaaa.a" + strings.Repeat(".", diskFullFactor) + "A", diskFull: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tracker := newTracker(new([]string))
				var messages [26]Pending
				for i, step := range []byte(strings.ToLower(c.script)) {
					switch step {
					case '+':
						tracker.RecordCommit(tracker.Snapshot())
					case '.':
						time.Sleep(tracker.Timeout + time.Second)
					default:
						got := tracker.Isolated(&messages[step-'a'], Failure{Text: "no column", DiskFull: c.diskFull}, tracker.Snapshot())
						require.Equal(t, c.script[i] != step, got, "step %d", i)
					}
				}
			})
		})
	}
}

func TestOverlappingCommitProvesNothing(t *testing.T) {
	t.Parallel()
	tracker := newTracker(new([]string))
	var p Pending
	beforeFailure := tracker.Snapshot()
	tracker.RecordFailure(&p)
	tracker.RecordCommit(beforeFailure)
	require.False(t, tracker.Isolated(&p, Failure{}, tracker.Snapshot()))
	beforeCommit := tracker.Snapshot()
	tracker.RecordCommit(beforeCommit)
	require.False(t, tracker.Isolated(&p, Failure{}, beforeCommit))
	require.True(t, tracker.Isolated(&p, Failure{}, tracker.Snapshot()))
}

func TestParkedMessagesProbeUntilCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var events []string
		tracker, f, woken := newTracker(&events), Failure{Err: io.EOF}, make(chan int, outageThreshold)
		for i := range outageThreshold {
			var p Pending
			tracker.Isolated(&p, f, tracker.Snapshot())
			tracker.Isolated(&p, f, tracker.Snapshot())
			tracker.Park(p, f, func() bool { woken <- i; return true })
		}
		since, reason := tracker.State()
		require.Equal(t, io.EOF, reason)
		require.Equal(t, []int{0, 1}, []int{<-woken, <-woken})
		require.Equal(t, 2*time.Second, time.Since(since))
		tracker.RecordCommit(tracker.Snapshot())
		require.Len(t, woken, outageThreshold-2)
		require.Equal(t, []string{"undecided", "pause", "resume"}, slices.Compact(events))
	})
}
