package ui

import (
	"regexp"

	"github.com/ackafter/ackafter/internal/operator"
)

// The library's texts put commands between backticks, for terminals. The UI shows them as code.
var (
	// anyCode needs a space before it, so that backticks inside a quoted name stay.
	anyCode = regexp.MustCompile("(?:^|[\\s(])(`[^`\\s][^`\n]*`)")
	// knownCode matches only what the library's errors and health reports suggest.
	knownCode = regexp.MustCompile("(`(?:(?:ackafter|kafka-transactions|nats|nats-server) [^`\n]*|abort|for all using \\(true\\))`)")
)

// span is a part of a text, not yet escaped.
type span struct {
	Text string
	Code bool
	Link string // empty unless the text is a link
}

// ownText splits advice that the library has written.
func ownText(text string) []span { return splitCode(text, anyCode) }

// mixedText splits a text that may quote a user's error or note, whose backticks must stay.
func mixedText(text string) []span { return splitCode(text, knownCode) }

// completeCommands adds the flags of line to the commands among spans.
func completeCommands(spans []span, line operator.CommandLine) []span {
	for i, s := range spans {
		if s.Code {
			spans[i].Text = line.Command(s.Text)
		}
	}
	return spans
}

// splitCode splits text at the first group of code, and drops the backticks around that group.
func splitCode(text string, code *regexp.Regexp) []span {
	var spans []span
	done := 0
	for _, match := range code.FindAllStringSubmatchIndex(text, -1) {
		start, end := match[2], match[3]
		spans = append(spans, span{Text: text[done:start]}, span{Text: text[start+1 : end-1], Code: true})
		done = end
	}
	return append(spans, span{Text: text[done:]})
}
