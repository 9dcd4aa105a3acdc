package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// routingKeys is one routing key, or all that match the pattern of a topic exchange.
type routingKeys struct {
	text      string
	isPattern bool
}

func literalKey(key string) routingKeys { return routingKeys{text: key} }

func topicKeys(pattern string) routingKeys {
	words := strings.Split(pattern, ".")
	return routingKeys{text: pattern, isPattern: slices.Contains(words, "*") || slices.Contains(words, "#")}
}

// String describes k for a finding.
func (k routingKeys) String() string {
	switch {
	case !k.isPattern:
		return fmt.Sprintf("the key %q", k.text)
	case k.text == "#":
		return "every key"
	}
	return fmt.Sprintf("every key that matches %q", k.text)
}

// A word is a part of routingKeys between two dots.
type word struct {
	text           string
	anyOne, anyRun bool // it is the wildcard * or #
}

func (k routingKeys) words() (words []word) {
	if k.text == "" {
		return nil
	}
	for text := range strings.SplitSeq(k.text, ".") {
		words = append(words, word{text: text, anyOne: k.isPattern && text == "*", anyRun: k.isPattern && text == "#"})
	}
	return words
}

// covers reports whether every one of other's keys is in k. It can miss that for unusual patterns, such as *.# and #.*.
func (k routingKeys) covers(other routingKeys) bool {
	return align(k.words(), other.words(), false, func(a, b word) bool { return a == b || (a.anyOne && !b.anyRun) })
}

// overlaps reports whether a key is in both k and other.
func (k routingKeys) overlaps(other routingKeys) bool {
	return align(k.words(), other.words(), true, func(a, b word) bool { return a.text == b.text || a.anyOne || b.anyOne })
}

// align reports whether a and b can be paired so that fits accepts each pair. A # of a stands for any number of b's
// words, and also the reverse if symmetric is set.
func align(a, b []word, symmetric bool, fits func(a, b word) bool) bool {
	reached := make([][]bool, len(a)+1) // by the numbers of words that are used up
	for i := range reached {
		reached[i] = make([]bool, len(b)+1)
	}
	reached[0][0] = true
	for i := range reached {
		for j := range reached[i] {
			hasA, hasB := i < len(a), j < len(b)
			isRun := (hasA && a[i].anyRun) || (symmetric && hasB && b[j].anyRun)
			switch {
			case !reached[i][j]:
			case isRun: // it takes the other side's next word, or ends
				reached[min(i+1, len(a))][j] = true
				reached[i][min(j+1, len(b))] = true
			case hasA && hasB && fits(a[i], b[j]):
				reached[i+1][j+1] = true
			}
		}
	}
	return reached[len(a)][len(b)]
}
