package otel

import (
	"context"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/metric"

	"github.com/ackafter/ackafter/consumer"
)

// WatchHealth reports a runner's state and rewinds until the registration is unregistered. The state
// distinguishes a disconnected worker from an idle one. name is the subscriber and health is the
// runner's Health method; it returns an error if either is missing. A nil provider means the global one.
func WatchHealth(provider metric.MeterProvider, name string, health func() consumer.Health) (metric.Registration, error) {
	if name == "" || health == nil {
		return nil, errors.New("otel: WatchHealth needs a name, and the method Health of a runner")
	}
	m := meter(provider)
	state, stateErr := m.Int64ObservableGauge("ackafter.runner.state", metric.WithDescription("1 for the state that the runner is in."))
	stuck, stuckErr := m.Int64ObservableGauge("ackafter.runner.stuck", metric.WithUnit("{message}"),
		metric.WithDescription("Messages that cannot be set aside, or whose handler does not return; at most 10 of each."))
	rewinds, rewindsErr := m.Int64ObservableCounter("ackafter.rewinds", metric.WithUnit("{rewind}"),
		metric.WithDescription("Kafka partitions that were read again, because the database had lost acknowledged work."))
	if err := errors.Join(stateErr, stuckErr, rewindsErr); err != nil {
		return nil, fmt.Errorf("otel: %w", err)
	}
	return m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		h := health()
		if h.PausedByOperator {
			h.State = "paused_by_operator" // deliberate, so it must not alert
		}
		subscriber := keySubscriber.String(name)
		o.ObserveInt64(state, 1, metric.WithAttributes(subscriber, keyState.String(string(h.State))))
		o.ObserveInt64(stuck, int64(len(h.Unstored)+len(h.Overdue)), metric.WithAttributes(subscriber))
		o.ObserveInt64(rewinds, int64(h.Rewinds), metric.WithAttributes(subscriber))
		return nil
	}, state, stuck, rewinds)
}
