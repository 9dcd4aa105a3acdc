package status

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/util/plaintext"
	"github.com/ackafter/ackafter/retention"
)

// Number groups the digits of n by thousands.
func Number(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", Number(n/1000), n%1000)
}

// Span returns d in one unit, rounded down.
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%dd", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", max(d, 0)/time.Second)
}

// Rate formats a number of messages per second.
func Rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f/s", perSecond)
	}
	return Number(int64(math.Round(perSecond))) + "/s"
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// String formats c, with a plus sign if it is a lower bound.
func (c Count) String() string {
	if c.AtLeast {
		return Number(c.N) + "+"
	}
	return Number(c.N)
}

// Label returns the name under which a subscriber or destination is shown.
func Label(subscriber string) string {
	destination, ok := Destination(subscriber)
	switch {
	case !ok:
		return subscriber
	case destination == "":
		return "outbox"
	}
	return "outbox/" + destination
}

// Process identifies the worker's process.
func (w Worker) Process() string { return fmt.Sprintf("%s (pid %d)", w.Host, w.PID) }

// Condition is the worker's state if it is alive, and otherwise how it ended.
func (w Worker) Condition() string {
	if w.Presence == Alive {
		return w.State
	}
	return string(w.Presence)
}

// Busy describes the worker's longest-running handler, or returns "".
func (w Worker) Busy() string {
	if w.Longest == nil || w.Longest.Seconds < 1 {
		return ""
	}
	return fmt.Sprintf("%s on %.100q", Span(seconds(w.Longest.Seconds)), w.Longest.MessageID)
}

// UsesCalls reports whether a running worker of s has consumer.Config.ConcurrentCalls.
func (s *Subscriber) UsesCalls() bool {
	return slices.ContainsFunc(s.alive(), func(w Worker) bool { return w.MaxCalls > 0 })
}

// State is one word for s.
func (s *Subscriber) State() string {
	switch {
	case s.Level == Critical:
		return string(Critical)
	case s.Paused():
		return "paused"
	case s.Level == Warning:
		return string(Warning)
	case s.isHeld:
		return "held"
	case s.Retired:
		return "retired"
	case s.Unknown():
		return "unknown"
	case s.Idle():
		return "idle"
	case s.Running == 0:
		return "stopped"
	}
	return "ok"
}

// Figures are the columns of a subscriber that may be unknown, formatted for display.
type Figures struct{ Workers, Rate, Lag, Delay, Failing, LastSuccess string }

// Figures formats the figures of s. Delay names the partition if only one is late.
func (s *Subscriber) Figures() Figures {
	f := Figures{Workers: "unknown", Rate: "-", Lag: "-", Delay: "-", Failing: "-", LastSuccess: "-"}
	if !s.Unknown() || s.Retired {
		f.Workers = Number(int64(s.Running))
	}
	if s.Running > 0 {
		f.Rate = Rate(s.Rate)
		f.Delay = Span(seconds(s.DelaySeconds)) + s.onlyDelayed()
		f.Failing = percent(s.FailureRatio)
	}
	if s.Paused() && s.DelaySeconds == 0 { // workers do not report the age of paused messages
		f.Delay = "-"
	}
	if s.standsStill { // neither figure counts stored messages that wait, so both would suggest that most succeed
		f.Failing = "-"
		if s.DelaySeconds < 1 {
			f.Delay = "-"
		}
	}
	if s.Lag != nil {
		f.Lag = Number(*s.Lag)
	}
	if !s.LastSuccess.IsZero() && !s.Unreported {
		f.LastSuccess = Span(s.readAt.Sub(s.LastSuccess)) + " ago"
	}
	return f
}

func percent(ratio float64) string { return fmt.Sprintf("%.0f%%", 100*ratio) }

// Age formats how long before s.At the time t was, or returns "-" if t is zero.
func (s *Status) Age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return Span(s.At.Sub(t))
}

// Headline answers whether anything is wrong.
func (s *Status) Headline() string {
	var n int64
	for _, f := range s.Findings {
		if f.NeedsAttention() && !f.IsOfRecovery() {
			n++
		}
	}
	problems := counted(Count{N: n}, "problem needs", "problems need") + " attention"
	switch {
	case s.Recovery != nil && n > 0:
		return "A recovery is open, and " + problems
	case s.Recovery != nil:
		return "A recovery is open"
	case n > 0:
		return problems
	}
	return "Nothing needs attention"
}

// TimersText says how many timers wait, or returns "".
func TimersText(timers Count) string {
	if timers.N == 0 {
		return ""
	}
	return counted(timers, "timer still waits", "timers still wait") + ", and no worker is left to run them. " +
		"`ackafter outbox scheduled` and `ackafter outbox waiting` list them."
}

// RetentionText describes the retention period and the last cleanup.
func (s *Status) RetentionText() string {
	r := s.Retention
	if r.KeepSeconds == 0 {
		return "deduplication records are never deleted; `ackafter retention run --keep PERIOD` gives them a period"
	}
	if !r.expires() {
		return "deduplication records are never deleted"
	}
	text := "deduplication records are kept for " + Span(seconds(r.KeepSeconds))
	if r.CleanedAt.IsZero() {
		return text + "; no cleanup yet"
	}
	return text + "; last cleanup " + s.Age(r.CleanedAt) + " ago"
}

func (r Retention) expires() bool {
	return r.KeepSeconds > 0 && r.KeepSeconds < retention.Forever.Seconds()
}

// operand quotes the last argument of a command.
func operand(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + plaintext.ShellWord(name)
	}
	return plaintext.ShellWord(name)
}

// counted returns c followed by the words that agree with it.
func counted(c Count, singular, plural string) string {
	if c.N == 1 {
		return "1 " + singular
	}
	return c.String() + " " + plural
}
