package subprocess

import (
	"bytes"
	"io"
	"sync"
)

// Lines returns a writer for [os/exec.Cmd.Stdout] that calls f with each complete line, without its
// newline. f must not block, because the process counts as running until f has returned.
func Lines(f func(line string)) io.Writer { return &lineWriter{f: f} }

type lineWriter struct {
	f       func(string)
	partial []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	w.partial = append(w.partial, p...)
	for {
		line, rest, found := bytes.Cut(w.partial, []byte("\n"))
		if !found {
			return len(p), nil
		}
		w.f(string(line))
		w.partial = rest
	}
}

// buffer is a bytes.Buffer that a test can read while a process writes to it.
type buffer struct {
	mu    sync.Mutex
	bytes bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes.String()
}
