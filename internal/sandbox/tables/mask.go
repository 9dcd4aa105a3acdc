package tables

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var uuid = regexp.MustCompile(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)

// Mask returns an event's body or header as text, with placeholders for UUIDs and timestamps.
func Mask(value []byte) string {
	if value == nil {
		return Null
	}
	text := instant.ReplaceAllString(uuid.ReplaceAllString(string(value), "<uuid>"), "<time>")
	if !strconv.CanBackquote(text) {
		return strconv.Quote(text)
	}
	return text
}

// Supplies reports whether text contains a UUID or date that is a value in s.
func (s Schema) Supplies(text string) bool {
	return slices.ContainsFunc(s, func(t *Table) bool {
		return slices.ContainsFunc(slices.Concat(t.Rows...), func(value string) bool {
			return strings.Contains(text, value) && (uuid.MatchString(value) || day.MatchString(value))
		})
	})
}
