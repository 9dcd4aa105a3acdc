package otel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/operation"
)

// NewObserver returns the Config.Observer for packages idempotency, outbox, steps, webhook and
// retention, which may all share it. It returns an error if an instrument cannot be created.
//
// Its spans are children of the span in the caller's context. It reads no trace context from HTTP
// clients; wrap the server in otelhttp if you trust theirs.
func NewObserver(cfg Config) (operation.Observer, error) {
	cfg = cfg.withDefaults()
	m := meter(cfg.MeterProvider)
	sent, sentErr := m.Int64Counter("messaging.client.sent.messages", metric.WithUnit("{message}"),
		metric.WithDescription("Number of messages producer attempted to send to the broker."))
	deleted, deletedErr := m.Int64Counter("ackafter.retention.deleted", metric.WithUnit("{row}"), metric.WithDescription("Expired rows that were deleted."))
	errs := []error{sentErr, deletedErr}
	kind := func(name string, key attribute.Key, description string) activityKind {
		h, err := m.Float64Histogram("ackafter."+name+".duration", metric.WithUnit("s"), metric.WithDescription(description),
			metric.WithExplicitBucketBoundaries(.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 15, 20, 30, 60, 300, 3600))
		errs = append(errs, err)
		return activityKind{h, key}
	}
	o := &observer{
		cfg:     cfg,
		tracer:  cfg.TracerProvider.Tracer(scope),
		sent:    sent,
		deleted: deleted,
		kinds: map[operation.Kind]activityKind{
			operation.KindRequest:   kind("request", keyRequest, "Duration of an idempotent request."),
			operation.KindPublish:   kind("publish", keyOutbox, "Duration of publishing a batch of events."),
			operation.KindStep:      kind("step", keyScope, "Duration of steps.Do."),
			operation.KindUndo:      kind("undo", keyScope, "Duration of steps.Undo."),
			operation.KindWebhook:   kind("webhook", keySource, "Duration of receiving a webhook."),
			operation.KindRetention: kind("retention", keyTable, "Duration of a cleaner's pass over a table."),
		},
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("otel: %w", err)
	}
	return o, nil
}

type observer struct {
	cfg           Config
	tracer        trace.Tracer
	kinds         map[operation.Kind]activityKind
	sent, deleted metric.Int64Counter
}

type activityKind struct {
	duration metric.Float64Histogram
	nameKey  attribute.Key // for Activity.Name
}

func (o *observer) Begin(ctx context.Context, a operation.Activity) (context.Context, func(operation.Result)) {
	kind, known := o.kinds[a.Kind]
	if !known {
		return ctx, nil
	}
	began := time.Now()
	name := kind.nameKey.String(a.Name)
	start := o.startSpan
	if a.Kind == operation.KindPublish {
		start = o.startPublish
	}
	ctx, end := start(ctx, a, name)
	return ctx, func(r operation.Result) {
		end(r)
		var attributes []attribute.KeyValue
		if kind.nameKey != keyScope { // names of scopes and steps often contain an ID
			attributes = append(attributes, name)
		}
		if r.Outcome != "" {
			attributes = append(attributes, keyOutcome.String(r.Outcome))
		}
		if err := firstError(r); err != nil {
			attributes = append(attributes, keyError.String(errorType(err)))
		}
		kind.duration.Record(ctx, time.Since(began).Seconds(), metric.WithAttributes(attributes...))
		if a.Kind == operation.KindRetention {
			o.deleted.Add(ctx, r.Rows, metric.WithAttributes(name))
		}
	}
}

func (o *observer) startSpan(ctx context.Context, a operation.Activity, name attribute.KeyValue) (context.Context, func(operation.Result)) {
	ctx, span := o.tracer.Start(ctx, string(a.Kind)+" "+cmp.Or(a.Step, a.Name), trace.WithAttributes(name))
	setOperation(ctx, span)
	return Propagate(ctx, o.cfg), func(r operation.Result) {
		if r.Outcome != "" {
			span.SetAttributes(keyOutcome.String(r.Outcome))
		}
		if r.Err == nil && strings.HasPrefix(r.Outcome, "5") {
			r.Err = errors.New("status " + r.Outcome)
		}
		endSpan(span, r.Err)
	}
}

// startPublish starts a span for the batch, and with SingleTrace one in the trace of each event.
func (o *observer) startPublish(ctx context.Context, a operation.Activity, name attribute.KeyValue) (context.Context, func(operation.Result)) {
	title := strings.TrimSpace("send " + a.Name)
	kind := trace.WithSpanKind(trace.SpanKindProducer)
	bounded := []attribute.KeyValue{name, keySystem.String(cmp.Or(a.System, "unknown")), keyOperation.String("send")}
	common := trace.WithAttributes(slices.Concat(bounded, sentTo(a.System, a.Events), []attribute.KeyValue{keyType.String("send")})...)
	producers, links := extract(o.cfg.Propagator, a.Events)
	children := map[int]trace.Span{}
	for i, p := range producers {
		if o.cfg.SingleTrace && p.span.IsValid() {
			_, children[i] = o.tracer.Start(trace.ContextWithRemoteSpanContext(ctx, p.span), title, kind, common, trace.WithAttributes(keyID.String(a.Events[i].ID)))
		}
	}
	var batch trace.Span
	if len(children) < len(producers) {
		ctx, batch = o.tracer.Start(ctx, title, kind, common, trace.WithNewRoot(), trace.WithAttributes(keyBatch.Int(len(producers))), trace.WithLinks(links...))
	}
	return ctx, func(r operation.Result) {
		for i, span := range children {
			endSpan(span, eventError(r, i))
		}
		if batch != nil {
			endSpan(batch, firstError(r))
		}
		o.countSent(ctx, metric.WithAttributes(bounded...), len(producers), r)
	}
}

func (o *observer) countSent(ctx context.Context, common metric.AddOption, events int, r operation.Result) {
	var confirmed int64
	for i := range events {
		if err := eventError(r, i); err == nil {
			confirmed++
		} else if !errors.Is(err, brokers.ErrNotSent) {
			o.sent.Add(ctx, 1, common, metric.WithAttributes(keyError.String(errorType(err))))
		}
	}
	o.sent.Add(ctx, confirmed, common)
}

func firstError(r operation.Result) error { return cmp.Or(r.Err, cmp.Or(r.EventErrors...)) }

func eventError(r operation.Result, i int) error {
	if r.EventErrors != nil {
		return r.EventErrors[i]
	}
	return r.Err
}
