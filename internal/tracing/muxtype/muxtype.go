// Package muxtype lets a consumer.Mux tell the module otel which of its types it has selected. A context carries
// that, because the Mux can be behind middleware or an adapter, and because selecting a type can be costly.
package muxtype

import (
	"context"
	"sync"
)

type recorderKey struct{}

// Recorder collects the types of the messages of one transaction. It is safe for concurrent use, because an
// abandoned handler outlives its transaction.
type Recorder struct {
	mu     sync.Mutex
	lastID string
	types  []string // one for each message
}

// WithRecorder returns a context in which [Record] reaches the new Recorder.
func WithRecorder(ctx context.Context) (context.Context, *Recorder) {
	r := new(Recorder)
	return context.WithValue(ctx, recorderKey{}, r), r
}

// Record reports that the message with an ID goes to the handler that is registered for typ. The type of an
// inner Mux replaces that of an outer one. Record does nothing unless ctx comes from [WithRecorder].
func Record(ctx context.Context, id, typ string) {
	r, ok := ctx.Value(recorderKey{}).(*Recorder)
	if !ok {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.types) > 0 && id == r.lastID {
		r.types = r.types[:len(r.types)-1]
	}
	r.lastID = id
	r.types = append(r.types, typ)
}

// Type returns the recorded type. It returns false if there is none, or if the messages differ in it.
func (r *Recorder) Type() (typ string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.types) == 0 {
		return "", false
	}
	for _, other := range r.types[1:] {
		if other != r.types[0] {
			return "", false
		}
	}
	return r.types[0], true
}
