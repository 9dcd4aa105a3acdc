package webhook

import (
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/tracing/observe"
	"github.com/ackafter/ackafter/internal/tracing/origin"
	"github.com/ackafter/ackafter/operation"
)

// receiveObserved is like receive, and reports the request to Config.Observer.
func (e *Endpoint) receiveObserved(w http.ResponseWriter, r *http.Request) (status int, err error) {
	activity := operation.Activity{Kind: operation.KindWebhook, Name: e.cfg.Name}
	observe.Do(r.Context(), e.cfg.Observer, e.log, activity, func(ctx context.Context) operation.Result {
		status, err = e.receive(w, r.WithContext(ctx))
		return operation.Result{Outcome: strconv.Itoa(status), Err: err}
	})
	return status, err
}

// setOperation replaces the sender's operation header, which no signature covers. If ctx has trace
// context, that replaces the sender's too.
func (e *Endpoint) setOperation(ctx context.Context, m *consumer.Message) {
	remove := func(names ...string) {
		m.Headers = slices.DeleteFunc(m.Headers, func(h consumer.Header) bool { return slices.Contains(names, h.Key) })
	}
	own := origin.Headers(ctx)
	if len(own) > 0 {
		remove("tracestate", "baggage")
	}
	continued := derive(ctx, e.log, e.cfg.Operation, m, "webhook.Config.Operation panicked: the delivery starts a new operation")
	if id, ok := origin.Parse(continued); ok {
		own = append(own, [2]string{origin.Header, id})
	}
	remove(origin.Header)
	for _, h := range own {
		remove(h[0])
		m.Headers = append(m.Headers, consumer.Header{Key: h[0], Value: []byte(h[1])})
	}
}
