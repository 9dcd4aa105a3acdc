// Package pgtext converts Go strings and durations to values and names that PostgreSQL accepts.
package pgtext

import (
	"math"
	"strings"
	"time"
	"unicode/utf8"
)

// Valid reports whether a text column can hold s, which requires UTF-8 without NUL.
func Valid(s string) bool { return utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 }

// Sanitize replaces NUL and invalid UTF-8 with U+FFFD.
func Sanitize(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}

// Milliseconds converts d for a setting such as lock_timeout. It rounds up, and clamps the result
// because the server reads 0 as "no timeout" and rejects values beyond 32 bits.
func Milliseconds(d time.Duration) int64 {
	d = min(max(d, 1), math.MaxInt32*time.Millisecond)
	return (d + time.Millisecond - 1).Milliseconds()
}

// NanosecondsSQL returns SQL that converts expr to a bigint that scans into a time.Duration.
// The text form of an interval would depend on IntervalStyle.
func NanosecondsSQL(expr string) string {
	return "(extract(epoch from " + expr + "::interval) * 1000000000)::bigint"
}

// Literal quotes s as an SQL string, regardless of standard_conforming_strings.
func Literal(s string) string {
	return "E'" + strings.ReplaceAll(strings.ReplaceAll(s, `\`, `\\`), "'", "''") + "'"
}
