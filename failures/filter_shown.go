package failures

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// This file implements Filter.AsShown. It translates a displayed text into a regular expression of PostgreSQL that
// matches each stored text with that display.

const (
	// maxShownBytes limits the time to compile an expression, which grows faster than its length.
	maxShownBytes = 2 << 10
	// maxShownBody is the most that the web UI shows. An expression takes several times its subject's size in memory.
	maxShownBody = 256 << 10

	ellipsis = "…"
	space    = `[ \t\n\v\f\r]`
	// masked is what the * of a pattern stands for; see computedPattern.
	masked = `(?:\*|"[^"]*"|[A-Za-z0-9_.+@-]*[0-9@][A-Za-z0-9_.+@-]*)`
)

// shownToken matches an escape sequence, a run of spaces, or any other character.
var shownToken = regexp.MustCompile(`(?s)` + plaintext.Escapes + `|` + space + `+|.`)

func isSpace(token string) bool { return strings.Trim(token, plaintext.Spaces) == "" }

// spelling says how characters appear in the subject of an expression.
type spelling struct {
	bytea      bool // the subject is the result of encode(column, 'escape')
	ignoreCase bool
}

// literal returns the expression for exactly these characters.
func (s spelling) literal(text string) string {
	var b strings.Builder
	if s.bytea {
		text = encodeEscape(text)
	}
	for _, r := range text {
		switch {
		case s.ignoreCase && unicode.SimpleFold(r) != r: // the operator ~* depends on the database's locale
			b.WriteString("[" + casesOf(r) + "]")
		case r < utf8.RuneSelf && !unicode.IsLetter(r) && !unicode.IsDigit(r):
			b.WriteString(`\` + string(r))
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// casesOf returns a letter in each case. An ASCII letter gets only ASCII ones, which every encoding has.
func casesOf(letter rune) string {
	cases := string(letter)
	for r := unicode.SimpleFold(letter); r != letter; r = unicode.SimpleFold(r) {
		if letter >= utf8.RuneSelf || r < utf8.RuneSelf {
			cases += string(r)
		}
	}
	return cases
}

// encodeEscape is PostgreSQL's encode(text, 'escape').
func encodeEscape(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		switch {
		case c == '\\':
			b.WriteString(`\\`)
		case c == 0 || c >= utf8.RuneSelf:
			fmt.Fprintf(&b, `\%03o`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// escaped returns the expression for a token that, if it is an escape sequence, stands for itself or its character.
func (s spelling) escaped(token string) string {
	char := plaintext.Unescape(token)
	if char != token && (s.bytea || pgtext.Valid(char)) {
		return "(?:" + s.literal(token) + "|" + s.literal(char) + ")"
	}
	return s.literal(token)
}

// token is like escaped, but an ellipsis stands for omitted text.
func (s spelling) token(token string) string {
	if token == ellipsis {
		return ".*"
	}
	return s.escaped(token)
}

// whole returns the expression for a whole value, such as a key, or "" if text can only stand for itself.
func (s spelling) whole(text string) string {
	if plaintext.Unescape(text) == text && !strings.Contains(text, ellipsis) {
		return ""
	}
	return "^" + shownToken.ReplaceAllStringFunc(text, s.token) + "$"
}

// neighbors returns the tokens around the one at i. They are empty at the ends of the text.
func neighbors(tokens []string, i int) (previous, next string) {
	if i > 0 {
		previous = tokens[i-1]
	}
	if i+1 < len(tokens) {
		next = tokens[i+1]
	}
	return previous, next
}

func isWord(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// shownError returns the expression for a part of an error or of its pattern.
// A pattern omits the quotes around the name of a table, column or constraint.
func shownError(text string, ignoreCase bool) string {
	s := spelling{ignoreCase: ignoreCase}
	tokens := shownToken.FindAllString(text, -1)
	var b strings.Builder
	for i, token := range tokens {
		switch previous, next := neighbors(tokens, i); {
		case isSpace(token) && previous == "": // the CLI indents an error
			b.WriteString(`(?:^|` + space + `"?)`)
		case isSpace(token) && next == "":
			b.WriteString(`(?:$|"?` + space + `)`)
		case isSpace(token):
			b.WriteString(`"?` + space + `+"?`)
		case token == "*" && next == `"`: // the end of a step's name
			b.WriteString(`[^"]*`)
		case token == "*":
			b.WriteString(masked)
		case token != `"` && !isWord(token):
			b.WriteString(`"?` + s.token(token))
		default:
			b.WriteString(s.token(token))
		}
	}
	return b.String()
}

// asciiWord matches an escape sequence, or else a word in its first group.
var asciiWord = regexp.MustCompile(plaintext.Escapes + `|([A-Za-z0-9]+)`)

// longestWord returns a word that every error which is displayed with text contains. It may be empty.
func longestWord(text string) (longest string) {
	for _, match := range asciiWord.FindAllStringSubmatch(text, -1) {
		if len(match[1]) > len(longest) {
			longest = match[1]
		}
	}
	return longest
}

func isJSONPunctuation(token string) bool {
	return len(token) == 1 && strings.Contains("{}[]:,", token)
}

// shownBody returns the expression for a part of a body, which is indented if it is JSON. It also returns the parts
// of text that the body must contain unchanged.
func shownBody(text string) (expression string, unchanged []string) {
	s := spelling{bytea: true}
	tokens := shownToken.FindAllString(text, -1)
	var b strings.Builder
	unchanged = []string{""}
	for i, token := range tokens {
		part := s.token(token)
		switch {
		case isJSONPunctuation(token):
			part = space + "*" + part + space + "*"
		case isSpace(token):
			part = spaceInBody(neighbors(tokens, i))
		case token == "&" || token == "<" || token == ">": // encoding/json escapes them
			part = "(?:" + part + "|" + s.literal(fmt.Sprintf(`\u%04x`, token[0])) + ")"
		}
		b.WriteString(part)
		if part == s.literal(token) {
			unchanged[len(unchanged)-1] += token
		} else {
			unchanged = append(unchanged, "")
		}
	}
	return b.String(), unchanged
}

// spaceInBody returns the expression for the spaces between two tokens. Indentation adds spaces only beside punctuation.
func spaceInBody(previous, next string) string {
	switch {
	case isJSONPunctuation(previous) || isJSONPunctuation(next): // its own expression has the spaces
		return ""
	case previous == "":
		return `(?:^|[{\[:,]|` + space + `)`
	case next == "":
		return `(?:$|[}\]:,]|` + space + `)`
	}
	return space + "+"
}

// acceptsShown reports whether text is also compared with the display of its field.
func (f Filter) acceptsShown(text string) bool { return f.AsShown && len(text) <= maxShownBytes }

// orMatches extends the condition stored by the rows whose subject matches expression, which may be empty.
func (q *query) orMatches(stored, subject, expression string) string {
	if expression == "" {
		return stored
	}
	return "(" + stored + " or " + subject + ` collate "C" ~ ` + q.arg(expression, "text") + ")"
}

// orShownBody extends the condition stored by the rows whose body is displayed with text.
func (q *query) orShownBody(stored, text string) string {
	expression, unchanged := shownBody(text)
	if len(unchanged) == 1 {
		return stored
	}
	// A search for bytes is many times faster than the expression, and excludes most bodies.
	const maxSearches = 3
	slices.SortStableFunc(unchanged, func(a, b string) int { return len(b) - len(a) })
	head := fmt.Sprintf("substr(body, 1, %d)", maxShownBody)
	var searches []string
	for _, part := range unchanged[:min(len(unchanged), maxSearches)] {
		searches = append(searches, "position("+q.arg([]byte(part), "bytea")+" in "+head+") > 0")
	}
	return fmt.Sprintf(`(%s or case when %s then encode(%s, 'escape') collate "C" ~ %s end)`,
		stored, strings.Join(searches, " and "), head, q.arg(expression, "text"))
}

// orShownPattern extends the condition stored by the rows in which one of columns is displayed as text. An ellipsis
// stands only for itself, because a group's link must not select the messages of another group.
func (f Filter) orShownPattern(q *query, stored, text string, columns ...derivedColumn) string {
	if !f.acceptsShown(text) || plaintext.Unescape(text) == text {
		return stored
	}
	expression := "^" + shownToken.ReplaceAllStringFunc(text, spelling{}.escaped) + "$"
	for _, column := range columns {
		stored = q.orMatches(stored, column.value(), expression)
	}
	return stored
}
