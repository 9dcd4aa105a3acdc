package replay

import (
	"strings"
	"time"
)

// Header marks an event that may have been published before a restore, with the same ID and perhaps
// another body. The name and the values are stored data.
//
// A value begins with Message.Time in RFC 3339, or with "true" if that is unknown. The words "until=TIME",
// "timer" and "calendar" may follow, for the other fields.
const Header = "ackafter-replay"

const (
	unknownTime  = "true"
	untilPrefix  = "until="
	timerWord    = "timer"
	calendarWord = "calendar"
)

// longestLoss is the assumed age of a message without a time, so that the marks of its timers end too.
const longestLoss = 30 * 24 * time.Hour

// Message describes a message that may have run before a restore.
type Message struct {
	// Time is the earliest time at which the message may have run. It is zero if that is unknown.
	Time time.Time
	// Until is a time at which the lost database was no longer in use.
	Until time.Time
	// Timer reports that the message is, or was written by, a timer that a replayed message has set.
	Timer bool
	// Calendar reports that this timer was set to a time of day.
	Calendar bool
}

// ParseMark parses a value of [Header]. Whatever it cannot read gets the most cautious value.
func ParseMark(value string, now time.Time) Message {
	m := Message{Until: now}
	for _, word := range strings.Fields(value) {
		text, isUntil := strings.CutPrefix(word, untilPrefix)
		t, err := time.Parse(time.RFC3339Nano, text)
		switch {
		case word == timerWord:
			m.Timer = true
		case word == calendarWord:
			m.Calendar = true
		case err != nil:
		case isUntil:
			m.Until = t
		default:
			m.Time = t
		}
	}
	return m
}

// Mark returns the value of [Header] that describes m.
func (m Message) Mark() string {
	value := unknownTime
	if !m.Time.IsZero() {
		value = m.Time.UTC().Format(time.RFC3339Nano)
	}
	value += " " + untilPrefix + m.Until.UTC().Format(time.RFC3339Nano)
	if m.Timer {
		value += " " + timerWord
	}
	if m.Calendar {
		value += " " + calendarWord
	}
	return value
}

// Merge returns the description that is cautious enough for both m and other.
func (m Message) Merge(other Message) Message {
	if other.Time.Before(m.Time) {
		m.Time = other.Time
	}
	if other.Until.After(m.Until) {
		m.Until = other.Until
	}
	m.Timer = m.Timer && other.Timer
	m.Calendar = m.Calendar && other.Calendar
	return m
}

// Successor describes an event that the handler of m writes at the time now, and reports whether it may
// have run before the restore. An event that is due at once keeps the time of m. A timer adds its delay, so
// a chain of timers passes Until, and is then new.
//
// The delay of the first timer does not count, because its lost copy may have had a shorter one, as with
// jitter. The same holds for the first that is set to a time of day; see isTimeOfDay.
func (m Message) Successor(due, now time.Time) (next Message, replayed bool) {
	if !due.After(now) {
		return m, true
	}
	next = Message{Time: m.Time, Until: m.Until, Timer: true, Calendar: isTimeOfDay(due)}
	if m.Time.IsZero() {
		next.Time = m.Until.Add(-longestLoss)
	}
	firstByCalendar := next.Calendar && !m.Calendar
	if !m.Timer || firstByCalendar {
		return next, true
	}
	next.Time = next.Time.Add(due.Sub(now))
	return next, !next.Time.After(next.Until)
}

// isTimeOfDay reports whether a handler has probably taken due from a calendar, and not added a delay to the
// current time. A calendar yields whole seconds, whereas time.Now().Add(delay) keeps the clock's fraction.
//
// The delay of such a timer says nothing about its lost copy. For example, a handler that sets a timer for the
// next midnight has run at 23:59, and is replayed at 00:05. The new timer is due in almost 24 hours, but the
// lost one was due after a minute, and may have run.
func isTimeOfDay(due time.Time) bool { return due.Nanosecond() == 0 }
