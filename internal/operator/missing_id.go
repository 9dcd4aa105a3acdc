package operator

import (
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// maxMissingIDError is longer than the error for a missing ID with the most headers that it lists.
const maxMissingIDError = 2000

// ShortError cuts an error for a table cell to n characters. The error for a missing ID stays whole,
// because it ends with the headers among which the operator will find the ID.
func ShortError(text string, n int) string {
	if inboxlink.MentionsNoID(text) {
		n = maxMissingIDError
	}
	return plaintext.Short(text, n)
}
