package consumer_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
)

// unwrappable is a wrapper as the documentation of Source describes it.
type unwrappable struct{ consumer.Source }

func (w unwrappable) Unwrap() consumer.Source { return w.Source }

// sourceWrappers are the ways in which a runner can be given a source without losing anything.
var sourceWrappers = map[string]func(consumer.Source) consumer.Source{
	"bare":          func(s consumer.Source) consumer.Source { return s },
	"wrapped":       func(s consumer.Source) consumer.Source { return unwrappable{s} },
	"wrapped twice": func(s consumer.Source) consumer.Source { return &unwrappable{unwrappable{s}} },
	"split":         func(s consumer.Source) consumer.Source { return unwrappable{oneShard(unwrappable{s})} },
}

func oneShard(s consumer.Source) consumer.Source {
	return consumer.Split(s, []string{"a"}, func(*message) (string, error) { return "a", nil }).Source("a")
}

// capableSource has every optional interface, and records the calls that return nothing.
type capableSource struct {
	consumer.Source
	invalid, unhealthy error
	calls              list[string]
}

func (s *capableSource) Validate() error { return s.invalid }
func (s *capableSource) Health() error   { return s.unhealthy }
func (s *capableSource) Stopped(error)   { s.calls.add("Stopped") }
func (*capableSource) System() string    { return "capable" }

func (s *capableSource) Check(context.Context, consumer.Plan) error {
	s.calls.add("Check")
	return nil
}

func (*capableSource) EncodeRaw(*message) (json.RawMessage, error) { return []byte(`"raw"`), nil }

func (*capableSource) DecodeRaw(*message, json.RawMessage) (any, error) { return "raw", nil }

func TestWrappedSourceKeepsItsOptionalInterfaces(t *testing.T) {
	t.Parallel()
	for name, wrap := range sourceWrappers {
		t.Run(name, func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				invalid := errors.New("no queue name")
				f.cfg.Source = wrap(&capableSource{Source: f.broker, invalid: invalid})
				_, err := consumer.New(f.cfg)
				require.ErrorIs(t, err, invalid)

				source := &capableSource{Source: f.broker, unhealthy: errors.New("connection refused")}
				f.cfg.Source = wrap(source)
				f.cfg.Handler = handler(func(context.Context, *Tx, *message) error { return consumer.Permanent(errors.New("no")) })
				f.broker.Publish(msg("m1"))
				f.start()
				require.Contains(t, f.runner.Health().Reason, "connection refused")
				f.finish()
				require.Equal(t, []string{"Check", "Stopped"}, source.calls.all())
				require.Equal(t, "capable", f.log.with("consumer started")[0]["messaging.system"])
				require.Contains(t, in.setAside()[0].Properties, `"raw"`)
			})
		})
	}
}

type selfWrapper struct{ consumer.Source }

func (w selfWrapper) Unwrap() consumer.Source { return w }

func TestFaultyUnwrapIsHarmless(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFixture(t)
		f.cfg.Source = selfWrapper{f.broker}
		_, err := consumer.New(f.cfg)
		require.NoError(t, err)

		f.cfg.Source = (*unwrappable)(nil)
		_, err = consumer.New(f.cfg)
		require.ErrorContains(t, err, "Source: is required")
	})
}

func TestNilBatchDoesNotReplaceHandler(t *testing.T) {
	onBoth(t, func(t *testing.T, f *fixture) {
		f.cfg.Batch = consumer.BatchHandlerFunc[*Tx](nil)
		f.broker.Publish(msgs(2)...)
		f.start()
		f.finish()
		require.Equal(t, []string{"m0", "m1"}, f.inbox.committed())
	})
}
