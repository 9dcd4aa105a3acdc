package ui

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"
)

const (
	// formField holds a random value for each time that a page was rendered.
	formField = "form"
	// submissionLifetime is how long a repeated submission gets the result of the first.
	submissionLifetime = time.Minute
	maxSubmissions     = 1000
)

// submissions gives the second click of a double click the result of the first. submit.js already prevents that
// click, so this is for browsers without JavaScript. The zero value is ready to use.
type submissions struct {
	mu     sync.Mutex
	recent map[submissionKey]*submission
}

type submissionKey [sha256.Size]byte

type submission struct {
	began    time.Time
	done     chan struct{}
	location string // of the redirect that followed a change; valid after done
}

// once calls change, unless the same form was just submitted with the same input, and has made its change.
func (s *submissions) once(w http.ResponseWriter, r *http.Request, actor string, change handlerFunc) error {
	if r.PostForm.Get(formField) == "" {
		return change(w, r)
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", actor, r.URL, r.PostForm.Encode()))
	for {
		first, isNew := s.begin(key)
		if isNew {
			return s.run(w, r, key, first, change)
		}
		select {
		case <-first.done:
		case <-r.Context().Done():
			return r.Context().Err()
		}
		if first.location != "" {
			return redirect(w, first.location)
		}
	}
}

// run makes the change of a new submission. It finishes although the browser cancels the request at the second click.
func (s *submissions) run(w http.ResponseWriter, r *http.Request, key submissionKey, first *submission, change handlerFunc) error {
	defer func() { s.end(key, first, w.Header().Get("Location")) }()
	deadline, _ := r.Context().Deadline() // serve has set one
	ctx, cancel := context.WithDeadline(context.WithoutCancel(r.Context()), deadline)
	defer cancel()
	return change(w, r.WithContext(ctx))
}

// begin returns the submission with the given key, which it adds if there is none.
func (s *submissions) begin(key submissionKey) (_ *submission, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.recent, func(_ submissionKey, old *submission) bool { return time.Since(old.began) > submissionLifetime })
	if first, ok := s.recent[key]; ok {
		return first, false
	}
	if s.recent == nil {
		s.recent = map[submissionKey]*submission{}
	}
	added := &submission{began: time.Now(), done: make(chan struct{})}
	if len(s.recent) < maxSubmissions {
		s.recent[key] = added
	}
	return added, true
}

// end records the result of a submission. One that has failed is forgotten, so that it can be tried again.
func (s *submissions) end(key submissionKey, ended *submission, location string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if location == "" {
		delete(s.recent, key)
	}
	ended.location = location
	close(ended.done)
}
