package operator

import (
	"strings"
	"unicode/utf8"
)

// maxPattern is the number of characters after which the database cuts an error's pattern and signature.
const maxPattern = 200

// Pattern returns a pattern or a signature for display, with an ellipsis if it has been cut.
func Pattern(stored string) string {
	if utf8.RuneCountInString(stored) == maxPattern {
		return stored + "…"
	}
	return stored
}

// storedPattern is the inverse of [Pattern], so that a filter accepts what was displayed.
func storedPattern(displayed string) string {
	if utf8.RuneCountInString(displayed) > maxPattern {
		return strings.TrimSuffix(displayed, "…")
	}
	return displayed
}
