package consumer

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// The runner's error for a missing ID is one line, and quotes no ordinary header name. Operators see errors
// grouped by their first line, with * in place of quoted text.

// messageIDSetting names Config.MessageID for a reader who may know only ackafter.Config.
const messageIDSetting = "consumer.Config.MessageID, in an app through Consumer.Configure"

// keepIDs is the condition for a change of Config.MessageID. A copy of a message whose ID has changed takes effect again.
const keepIDs = ", without changing other messages' IDs"

// errEmptyID is the error for an ID that is the empty string.
var errEmptyID = fmt.Errorf("%w: it is empty; let the producer set one, or choose another "+messageIDSetting+keepIDs, ErrNoID)

// missingHeadersError reports that a message has none of the headers that could hold its ID.
type missingHeadersError struct{ names []string }

func (e *missingHeadersError) Error() string {
	return fmt.Sprintf("%v: it has none of the headers %q", ErrNoID, e.names)
}

func (e *missingHeadersError) Unwrap() error { return ErrNoID }

// noIDError holds the errors of the functions that have looked for an ID. It wraps ErrNoID.
type noIDError struct{ errs []error }

// Error merges the missing headers into one list. It mentions an empty ID only if there is no other cause.
func (e *noIDError) Error() string {
	var missing, causes []string
	for _, err := range e.errs {
		if headers, ok := err.(*missingHeadersError); ok {
			missing = append(missing, headers.names...)
		} else if err != errEmptyID { // the functions of users and adapters wrap ErrNoID too, so only the text has the cause
			causes = append(causes, strings.TrimPrefix(err.Error(), ErrNoID.Error()+": "))
		}
	}
	if len(missing) > 0 {
		causes = append(causes, "send the header "+listHeaders(missing, " or ")+", or set "+messageIDSetting+keepIDs)
	}
	if len(causes) == 0 {
		return errEmptyID.Error()
	}
	return fmt.Sprintf("%v: %s", ErrNoID, strings.Join(causes, "; "))
}

func (e *noIDError) Unwrap() []error { return append([]error{ErrNoID}, e.errs...) }

// explainMissingID returns the error that the runner reports if Config.MessageID has failed on m with err.
func explainMissingID(m *Message, err error) error {
	if _, isBare := err.(*missingHeadersError); isBare || !errors.Is(err, ErrNoID) {
		err = &noIDError{errs: []error{err}}
	}
	return fmt.Errorf("%w%s", err, idHint(m, err))
}

// maxListedHeaders is how many headers of a message idHint names.
const maxListedHeaders = 20

// idHint returns a suffix for err that suggests where to find the ID of m.
func idHint(m *Message, err error) string {
	var names []string
	for _, h := range m.Headers[:min(len(m.Headers), maxListedHeaders)] {
		names = append(names, h.Key)
	}
	switch {
	case len(names) > 0:
		return " (it has the headers " + listHeaders(names, ", ") + ")"
	case m.Body == nil && m.ID == "":
		return " (it is a tombstone without headers: let consumer.Config.MessageID use PositionID for those; see docs/formats.md)"
	case errors.As(err, new(*missingHeadersError)):
		return " (it has no headers)"
	}
	return ""
}

var ordinaryHeader = regexp.MustCompile(`^[\w.:-]{1,60}$`)

// listHeaders joins names with commas, and the last two with the given separator.
func listHeaders(names []string, last string) string {
	var list strings.Builder
	for i, name := range names {
		switch {
		case i == 0:
		case i == len(names)-1:
			list.WriteString(last)
		default:
			list.WriteString(", ")
		}
		if !ordinaryHeader.MatchString(name) {
			name = fmt.Sprintf("%.60q", name)
		}
		list.WriteString(name)
	}
	return list.String()
}
