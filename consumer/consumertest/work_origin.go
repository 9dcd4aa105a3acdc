package consumertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"sync"
	"testing"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tracing/origin"
)

// withOrigin adds the subscriber and the message ID that steps and inbox.Stale take from a runner's context.
func withOrigin(ctx context.Context, t testing.TB, m *consumer.Message) context.Context {
	id := m.ID
	if id == "" { // Work's default ID is the same for all messages
		id = nameInTest(t, m)
	}
	header, _ := m.Headers.Lookup(origin.Header)
	o := origin.OfMessage(nameInTest(t, nil), m.Topic, id, header)
	if given := origin.FromContext(ctx); given.Operation != "" { // as after operation.WithMessage
		given.Name = cmp.Or(given.Name, o.Name)
		given.ID = cmp.Or(given.ID, o.ID)
		o = given
	}
	return origin.NewContext(ctx, o)
}

// namesInTests maps a nameKey to its name, and a commandKey to its body, while the test runs. It is global because a testing.TB can hold
// no value, and has nothing that distinguishes the repetitions of go test -count.
var namesInTests sync.Map

type nameKey struct {
	test    string
	message *consumer.Message // nil for the test's subscriber
}

// nameInTest returns a random name that lasts until t ends. A rollback does not delete steps, so a fixed
// name would give a test the results of its previous run.
func nameInTest(t testing.TB, m *consumer.Message) string {
	key := nameKey{t.Name(), m}
	name, known := namesInTests.LoadOrStore(key, "consumertest-"+rand.Text())
	if !known {
		t.Cleanup(func() { namesInTests.Delete(key) })
	}
	return name.(string)
}
