package outbox_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/outbox"
)

type opaqueWrapper struct{ brokers.Publisher }

type openWrapper struct{ brokers.Publisher }

func (w openWrapper) Unwrap() brokers.Publisher { return w.Publisher }

func TestWrappedPublisherKeepsItsTargetsApart(t *testing.T) {
	s := newFixture(t)
	p, calls, release := s.hanging(1)
	defer release()
	s.write(lane("slow", "0")...)
	s.dispatch(outbox.Config{Publisher: openWrapper{openWrapper{p}}, Workers: 1, PublishTimeout: time.Hour})
	s.await("the slow call", func() bool { return calls.Load() == 1 })
	s.write(lane("fast", "0")...)
	s.awaitRows(0, "outbox where aggregatetype = 'fast'")
}

func TestWrapperThatHidesTargetsCausesAWarning(t *testing.T) {
	s := newFixture(t)
	p, _, release := s.hanging(1)
	defer release()
	for _, c := range []struct {
		publisher brokers.Publisher
		warns     bool
	}{
		{p, false},
		{openWrapper{p}, false},
		{opaqueWrapper{publisherFunc(s.Publish)}, false},
		{&opaqueWrapper{p}, true},
		{openWrapper{opaqueWrapper{p}}, true},
	} {
		var log strings.Builder
		_, err := outbox.New(outbox.Config{Pool: s.Pool, Publisher: c.publisher, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.Equal(t, c.warns, strings.Contains(log.String(), "Unwrap"), "%T", c.publisher)
	}
}
