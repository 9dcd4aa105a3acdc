package ui

import (
	"regexp"
	"strconv"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

const quotedID = `("(?:[^"\\]|\\.)*")`

var stepID = regexp.MustCompile(`^step "(?:[^"\\]|\\.)*" of ` + quotedID)

// idsInNote matches, by the kind of an action that has no ID of its own, the IDs that its note quotes.
var idsInNote = map[string]*regexp.Regexp{
	"retry all": regexp.MustCompile(`(?:IDs: |selected: |, )` + quotedID),
	"cancel":    regexp.MustCompile(`^scheduled event ` + quotedID),
	"resolve":   stepID,
	"reset":     stepID,
}

// noteText splits the note of an action, so that each ID in it links to its search.
func noteText(a failures.Action) []span {
	note := plaintext.Short(a.Note, 1000)
	pattern := idsInNote[a.Kind]
	if pattern == nil {
		return []span{{Text: note}}
	}
	var spans []span
	done := 0
	for _, match := range pattern.FindAllStringSubmatchIndex(note, -1) {
		start, end := match[2], match[3]
		if id, err := strconv.Unquote(note[start:end]); err == nil {
			spans = append(spans, span{Text: note[done:start]}, span{Text: note[start:end], Link: link("find", nil, "id", id)})
			done = end
		}
	}
	return append(spans, span{Text: note[done:]})
}
