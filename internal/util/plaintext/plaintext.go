// Package plaintext escapes untrusted text for display. It neutralizes terminal control sequences,
// invisible characters and spreadsheet formulas.
package plaintext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// needsEscape reports whether r is invisible or affects the display of surrounding text.
func needsEscape(r rune) bool {
	return unicode.IsControl(r) || r == '\ufeff' || r == '\u200b' ||
		(r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp))
}

// Line replaces control characters and invalid UTF-8 in s with Go escape sequences.
func Line(s string) string { return escape(s, "") }

// Escapes matches the escape sequences that [Line] writes, and others that look like them.
const Escapes = `\\(?:[abfnrtv]|x[0-9a-f]{2}|u[0-9a-f]{4})`

var escapeSequence = regexp.MustCompile(Escapes)

// Unescape is the inverse of [Line]. Line does not escape a backslash, so s may also stand for itself.
func Unescape(s string) string {
	return escapeSequence.ReplaceAllStringFunc(s, func(sequence string) string {
		char, err := strconv.Unquote(`"` + sequence + `"`)
		if err != nil || Line(char) != sequence {
			return sequence
		}
		return char
	})
}

// Spaces are the characters that a browser or [Collapse] shows as one space.
const Spaces = " \t\n\v\f\r"

// Collapse replaces each run of Spaces with one space, and removes those at both ends.
func Collapse(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune(Spaces, r) }), " ")
}

var plainWord = regexp.MustCompile(`^[\w@%+:,./-]+$`)

// ShellWord returns s as one word for a POSIX shell, for a command that an operator will paste.
func ShellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Block is Line, but keeps line feeds and tabs.
func Block(s string) string { return escape(s, "\n\t") }

func escape(s, keep string) string {
	var b strings.Builder
	b.Grow(len(s))
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		char := s[:size]
		if (r == utf8.RuneError && size == 1) || (needsEscape(r) && !strings.ContainsRune(keep, r)) {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		b.WriteString(char)
		s = s[size:]
	}
	return b.String()
}

// Short returns the first n characters of s as a Line, and an ellipsis if there were more.
func Short(s string, n int) string {
	for i := range s {
		n--
		if n < 0 {
			return Line(s[:i]) + "…"
		}
	}
	return Line(s)
}

// formula matches the start of a spreadsheet formula. In many locales a semicolon also starts a new CSV
// cell.
var formula = regexp.MustCompile(`(^|;)([ "]*[-=+@＝＋－＠])`)

// Cell is like Line, but also prefixes spreadsheet formulas with an apostrophe.
func Cell(s string) string { return formula.ReplaceAllString(Line(s), "$1'$2") }

// Indent indents JSON, preserving numbers and member order. It returns invalid or very deeply nested JSON
// unchanged.
func Indent(body []byte) string {
	var b bytes.Buffer
	if !shallow(body) || json.Indent(&b, body, "", "  ") != nil {
		return string(body)
	}
	return b.String()
}

func shallow(text []byte) bool {
	const maxDepth = 20
	depth := 0
	quoted := false
	for i := 0; i < len(text) && depth <= maxDepth; i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return depth <= maxDepth
}

// JSONWriter escapes the control characters that encoding/json lets through. The values stay the
// same. Each Write must get whole characters, as it does from a json.Encoder.
type JSONWriter struct{ W io.Writer }

// Write implements io.Writer.
func (w JSONWriter) Write(p []byte) (int, error) {
	escaped := make([]byte, 0, len(p))
	for _, r := range string(p) {
		if r > ' ' && needsEscape(r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		} else {
			escaped = utf8.AppendRune(escaped, r)
		}
	}
	if _, err := w.W.Write(escaped); err != nil {
		return 0, err
	}
	return len(p), nil
}
