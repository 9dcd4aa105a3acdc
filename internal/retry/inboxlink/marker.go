package inboxlink

import "strings"

// This file is the only code that interprets the runner's markers in failed_messages.error; steprow.ParseStop
// decodes those of steps. The text has the form:
//
//	[DependencyPrefix | PostponedDependencyPrefix | EarlyPrefix] cause ["; " Identified]
//	Identified
//
// The cause is the text of an error. If it could pass for a marker, it is stored in quotation marks.

// These texts are stored data.
const (
	// DependencyPrefix begins the error of a message whose handler reports a dependency as unavailable.
	DependencyPrefix = "waiting for a dependency: "
	// PostponedDependencyPrefix replaces DependencyPrefix for a message that had been postponed before.
	PostponedDependencyPrefix = "postponed, and now " + DependencyPrefix
	// EarlyPrefix begins the error of a message that lets other topics pass.
	EarlyPrefix = "consumer.TooEarly: "
	// Identified ends the error of an unidentified message that is retried because a runner has found its ID.
	Identified = "a corrected Config.MessageID finds the ID of this message"

	// NoID is the text of consumer.ErrNoID.
	NoID = "message has no usable id"
	// InMessageID and InKey begin the error after a panic in the function that they name.
	InMessageID = "in Config.MessageID or Config.Hash: "
	InKey       = "in Config.Key: "

	// GeneratedIDPrefix begins the ID under which a message without one is stored.
	GeneratedIDPrefix = "unidentified:"
)

// These are values of consumer.Reason.
const (
	reasonFailed  = "failed"
	reasonLate    = "late"
	reasonWaiting = "waiting"
)

// Stored has the columns of a row of failed_messages on which the meaning of its error depends.
type Stored struct {
	ID, Reason, Error string
	Attempts          int
}

// Wait is what a handler has asked a stored message to wait for.
type Wait uint8

const (
	// NoWait means that the message is stored for another reason.
	NoWait Wait = iota
	// Postponed means that the handler returned consumer.Postpone. The message's age counts toward that limit.
	Postponed
	// Dependency means that the handler returned consumer.ErrOutage. The wait has no limit.
	Dependency
	// PostponedDependency is Dependency for a message that was Postponed before. Its age still counts.
	PostponedDependency
	// Early is Postponed for a message that lets other topics pass, because the handler returned consumer.TooEarly.
	Early
)

// Wait decodes the message's wait.
func (s Stored) Wait() Wait {
	switch {
	case s.Reason != reasonWaiting && !s.wasRestoredFromWait():
		return NoWait
	case strings.HasPrefix(s.Error, DependencyPrefix):
		return Dependency
	case s.Reason != reasonWaiting:
		return NoWait
	case strings.HasPrefix(s.Error, PostponedDependencyPrefix):
		return PostponedDependency
	case strings.HasPrefix(s.Error, EarlyPrefix):
		return Early
	}
	return Postponed
}

// WasEarly reports whether a stored error seems to come from consumer.TooEarly, even if that wait has ended.
func WasEarly(text string) bool { return strings.HasPrefix(text, EarlyPrefix) }

// wasRestoredFromWait reports whether an operator has discarded and restored a message that had only
// waited. That changes its reason, but not its error.
func (s Stored) wasRestoredFromWait() bool {
	return s.Attempts == 0 && (s.Reason == reasonFailed || s.Reason == reasonLate)
}

// Identity is what is known about the ID of a stored message.
type Identity uint8

const (
	// NothingMissing means that the message is not stored for the lack of an ID.
	NothingMissing Identity = iota
	// IDMissing means that consumer.Config.MessageID found no ID. A corrected function may find one.
	IDMissing
	// IDFound means that a runner has since found the ID, and has made the message due. A runner that
	// does not find it must leave the message alone: under its generated ID, it could take effect beside a copy.
	IDFound
)

// Identity decodes the state of the message's ID. IDMissing is meaningful only with consumer.ReasonUnidentified.
func (s Stored) Identity() Identity {
	switch {
	case !strings.HasPrefix(s.ID, GeneratedIDPrefix):
		return NothingMissing
	case strings.HasSuffix(s.Error, Identified):
		return IDFound
	case strings.HasPrefix(s.Error, InKey): // it has an ID, but no usable key
		return NothingMissing
	case MentionsNoID(s.Error), strings.HasPrefix(s.Error, InMessageID):
		return IDMissing
	}
	return NothingMissing
}

// MentionsNoID reports whether an error, or its signature, includes the text of consumer.ErrNoID.
func MentionsNoID(text string) bool { return strings.Contains(text, NoID) }

// IsNoID reports whether an error is the runner's own for a message without an ID, and not one of a handler that mentions it.
func IsNoID(text string) bool { return strings.HasPrefix(text, NoID) }

// Cause returns the error without its markers.
func (s Stored) Cause() string {
	cause := strings.TrimPrefix(s.Error, s.Wait().prefix())
	if s.Identity() == IDFound {
		return strings.TrimSuffix(cause, identifiedSuffix)
	}
	return cause
}

// FailedWith reports whether the last attempt failed with the given text, and was not left to wait for a dependency.
func (s Stored) FailedWith(text string) bool {
	return !s.Wait().IsDependency() && s.Cause() == Cause(s.Reason, text)
}

// Cause returns the text of an error in the form in which it is stored with the given reason.
func Cause(reason, text string) string {
	stored := Stored{Reason: reason, Error: text}
	passesForWait := reason == reasonWaiting && stored.Wait() != Postponed
	if passesForWait || strings.HasSuffix(text, Identified) {
		return `"` + text + `"`
	}
	return text
}

// IsDependency reports whether the handler has reported an outage.
func (w Wait) IsDependency() bool { return w == Dependency || w == PostponedDependency }

// Mark adds the marker of w to a result of [Cause].
func (w Wait) Mark(cause string) string { return w.prefix() + cause }

func (w Wait) prefix() string {
	switch w {
	case Dependency:
		return DependencyPrefix
	case PostponedDependency:
		return PostponedDependencyPrefix
	case Early:
		return EarlyPrefix
	}
	return ""
}

const identifiedSuffix = "; " + Identified

// MarkIDFound adds the marker of IDFound to an error that is about to be stored.
func MarkIDFound(text string) string { return text + identifiedSuffix }
