package tables

import (
	"regexp"
	"strconv"
	"time"
)

// Patterns for times that may appear anywhere in a value.
var (
	instant = regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d(:?\d\d)?)?`)
	day     = regexp.MustCompile(`(^|\D)(\d{4}-\d\d-\d\d|20\d{6})(\D|$)`)
	unix    = regexp.MustCompile(`(^|\D)([12]\d{9}(\d{3}){0,3})(\D|$)`)
)

// clockSkew is the tolerated difference between the database's clock and the local one.
const clockSkew = 2 * time.Second

// ContainsTime reports whether value contains a date, timestamp or Unix time between from and to.
func ContainsTime(value string, from, to time.Time) bool {
	from = from.Add(-clockSkew)
	to = to.Add(clockSkew)
	within := func(t time.Time) bool { return !t.Before(from) && !t.After(to) }
	for _, text := range instant.FindAllString(value, -1) {
		if text[10] == 'T' {
			text = text[:10] + " " + text[11:]
		}
		for _, layout := range []string{"2006-01-02 15:04:05Z07", "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05Z0700"} {
			if t, err := time.Parse(layout, text); err == nil && within(t) {
				return true
			}
		}
		for _, zone := range []*time.Location{time.UTC, time.Local} { // for a timestamp without a zone
			if t, err := time.ParseInLocation("2006-01-02 15:04:05", text, zone); err == nil && within(t) {
				return true
			}
		}
	}
	for _, m := range unix.FindAllStringSubmatch(value, -1) {
		n, err := strconv.ParseInt(m[2], 10, 64)
		for digits := len(m[2]); digits < 19; digits += 3 {
			n *= 1000
		}
		if err == nil && within(time.Unix(0, n)) {
			return true
		}
	}
	return containsDate(value, from, to)
}

func containsDate(value string, from, to time.Time) bool {
	if instant.MatchString(value) {
		return false // the date belongs to a timestamp outside the range
	}
	for _, m := range day.FindAllStringSubmatch(value, -1) {
		for _, t := range []time.Time{from, to, from.UTC(), to.UTC()} {
			if m[2] == t.Format(time.DateOnly) || m[2] == t.Format("20060102") {
				return true
			}
		}
	}
	return false
}

// randomID matches collision-free random IDs such as UUIDs and ULIDs.
var randomID = regexp.MustCompile(`^[\w-]{20,}$`)

// IsTime reports whether the column has a date or time type.
func (c Column) IsTime() bool {
	switch c.Type {
	case "timestamp with time zone", "timestamp without time zone", "date", "time without time zone", "time with time zone":
		return true
	}
	return false
}

// MayDiffer reports whether value may harmlessly differ between runs. That holds for a random ID, and
// for a time unless it is part of a key, where two could collide.
func MayDiffer(c Column, value string, from, to time.Time) bool {
	if c.IsTime() || ContainsTime(value, from, to) {
		return !c.Key
	}
	return randomID.MatchString(value)
}
