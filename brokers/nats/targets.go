package nats

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers"
)

const (
	// lookupInterval is how long the subjects of a stream are trusted while it rejects events, and the
	// delay after a lookup that has failed.
	lookupInterval = 10 * time.Second
	// maxNamedSubjects limits the memory of targets. A forgotten subject is learned again from its next event.
	maxNamedSubjects = 1 << 16
)

// targets decides what a dispatcher pauses after back pressure. A subject is its own target until its
// stream rejects an event. The subjects of that stream then share a target, because a stream can have
// one subject per entity, and the dispatcher probes each paused target.
//
// A wrong target can delay an event, but not lose or reorder it. The zero value is empty. It is safe for
// concurrent use.
type targets struct {
	mu        sync.RWMutex
	streams   map[string]*knownStream // by name: those that have rejected an event
	bySubject map[string]string       // the targets that take precedence over the patterns in streams

	lookingUp sync.Mutex // held during a lookup; it guards failedAt
	failedAt  time.Time
}

type knownStream struct {
	name string
	// first is the first subject that the stream has rejected. It remains its own target, because a dispatcher
	// skips a backlog without reading it only if the target has the name of the topic.
	first    string
	patterns []string // the stream's subjects, which may have wildcards
	readAt   time.Time
}

// hasRecovered reports whether the stream has stopped rejecting events, which would have renewed its patterns.
func (s *knownStream) hasRecovered() bool { return time.Since(s.readAt) > 2*lookupInterval }

func (s *knownStream) targetOf(subject string) string {
	if subject == s.first {
		return subject
	}
	return "stream " + s.name // no subject has a space
}

// name returns the target of a subject.
func (t *targets) name(subject string) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if target, ok := t.bySubject[subject]; ok {
		return target
	}
	if stream := t.streamOf(subject); stream != nil {
		return stream.targetOf(subject)
	}
	return subject
}

// learn updates the targets from the result of an event.
func (t *targets) learn(ctx context.Context, conn *connection, subject string, result error) {
	if !errors.Is(result, brokers.ErrBackPressure) {
		return
	}
	var unavailable *unavailableError
	switch response := apiError(result); {
	case errors.As(result, &unavailable):
		t.recordUnavailable(subject, unavailable.stream)
	case response == nil, response.ErrorCode == codeIDInProgress: // neither describes the stream
	case strings.Contains(response.Description, "per subject"):
		t.recordFullSubject(subject)
	default:
		t.recordFullStream(ctx, conn, subject)
	}
}

// recordUnavailable assigns only the one subject, because a stream without a leader does not report its subjects.
func (t *targets) recordUnavailable(subject, stream string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.assign(subject, t.stream(stream, subject).targetOf(subject))
}

// recordFullSubject keeps a subject that has reached MaxMsgsPerSubject from pausing the rest of its stream.
// If that stream is no longer full, its other subjects become their own targets again. Otherwise each further
// full subject would pause them all once.
func (t *targets) recordFullSubject(subject string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.assign(subject, subject)
	if stream := t.streamOf(subject); stream != nil && stream.hasRecovered() {
		stream.patterns = nil
	}
}

// recordFullStream looks up the subjects of the stream that has rejected subject, unless they are known.
// After a failure, such as a denied permission, the targets stay as they are.
func (t *targets) recordFullStream(ctx context.Context, conn *connection, subject string) {
	isKnown := t.unassign(subject)
	if isKnown || !t.lookingUp.TryLock() {
		return
	}
	defer t.lookingUp.Unlock()
	if time.Since(t.failedAt) < lookupInterval {
		return
	}
	name, patterns, err := conn.streamSubjects(ctx, subject)
	if err != nil {
		t.failedAt = time.Now()
		return
	}
	t.setPatterns(name, patterns, subject)
}

// unassign lets the patterns decide the target of subject, and reports whether a recent one matches it.
func (t *targets) unassign(subject string) (isKnown bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.bySubject, subject)
	stream := t.streamOf(subject)
	return stream != nil && time.Since(stream.readAt) < lookupInterval
}

// setPatterns records the subjects of the stream that has rejected subject.
func (t *targets) setPatterns(name string, patterns []string, subject string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if earlier := t.streamOf(subject); earlier != nil {
		earlier.patterns = nil // an operator may have moved the subject to another stream
	}
	stream := t.stream(name, subject)
	stream.patterns = patterns
	stream.readAt = time.Now()
}

// assign sets the target of one subject. The caller holds t.mu.
func (t *targets) assign(subject, target string) {
	if t.bySubject == nil || len(t.bySubject) >= maxNamedSubjects {
		t.bySubject = map[string]string{}
	}
	t.bySubject[subject] = target
}

// stream returns the record of a stream that has rejected subject, which it may create. The caller holds t.mu.
func (t *targets) stream(name, subject string) *knownStream {
	if t.streams == nil {
		t.streams = map[string]*knownStream{}
	}
	if t.streams[name] == nil {
		t.streams[name] = &knownStream{name: name, first: subject}
	}
	return t.streams[name]
}

// streamOf returns the stream with a pattern that matches subject, or nil. The caller holds t.mu.
func (t *targets) streamOf(subject string) *knownStream {
	for _, stream := range t.streams {
		if slices.ContainsFunc(stream.patterns, func(pattern string) bool { return matches(pattern, subject) }) {
			return stream
		}
	}
	return nil
}

// matches reports whether subject matches pattern, in which * stands for one part, and > for all remaining ones.
func matches(pattern, subject string) bool {
	for {
		want, patternRest, patternContinues := strings.Cut(pattern, ".")
		got, subjectRest, subjectContinues := strings.Cut(subject, ".")
		switch {
		case want == ">":
			return true
		case want != "*" && want != got:
			return false
		case !patternContinues || !subjectContinues:
			return patternContinues == subjectContinues
		}
		pattern = patternRest
		subject = subjectRest
	}
}
