package consumer_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/dev/testutil/stubinbox"
)

// limitedSource reports the messages that have the header "near" as redelivered, and as near the delivery limit.
type limitedSource struct{ consumer.Source }

func (s limitedSource) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	var near sync.Map // by Message.Raw
	queue := brokerlink.Queue{NearLimit: func(raw any) bool {
		_, ok := near.Load(raw)
		return ok
	}}
	return s.Source.Run(ctx, func(ctx context.Context, stream consumer.Stream) error {
		return serve(brokerlink.WithQueue(ctx, queue), limitedStream{stream, &near})
	})
}

type limitedStream struct {
	consumer.Stream
	near *sync.Map
}

func (s limitedStream) Next(ctx context.Context, limit int) ([]*message, error) {
	ms, err := s.Stream.Next(ctx, limit)
	for _, m := range ms {
		if _, ok := m.Headers.Lookup("near"); ok {
			m.Redelivered = true
			s.near.Store(m.Raw, true)
		}
	}
	return ms, err
}

func nearLimit(m *message) *message {
	m.Headers = append(m.Headers, consumer.Header{Key: "near"})
	return m
}

func TestMessagesNearTheDeliveryLimitAreStoredTogether(t *testing.T) {
	t.Parallel()
	for _, setup := range []string{"ordered", "unordered", "split"} {
		t.Run(setup, func(t *testing.T) {
			onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
				f.cfg.Unordered = setup == "unordered"
				f.cfg.Source = limitedSource{f.broker}
				if setup == "split" {
					f.cfg.Source = consumer.Split(f.cfg.Source, []string{"a"}, func(*message) (string, error) { return "a", nil }).Source("a")
				}
				f.cfg.Handler = handler(func(ctx context.Context, tx *Tx, m *message) error {
					time.Sleep(time.Second) // in the bubble
					return effect(ctx, tx, m)
				})
				var commits list[string]
				in.failWith(func(s stage, m *message) error {
					if s == atReply {
						commits.add(m.ID)
					}
					return nil
				})
				var want []string
				for i := range 200 {
					want = append(want, fmt.Sprintf("m%03d", i))
					f.broker.Publish(nearLimit(keyed("account", want[i])))
				}
				f.start()
				require.Len(t, in.setAside(), len(want), "before the first handler has returned")
				require.Less(t, len(commits.all()), 10)
				f.awaitRetries()
				if setup == "unordered" { // the inbox of these tests orders only the retries of an ordered runner
					require.ElementsMatch(t, want, in.committed())
					return
				}
				require.Equal(t, want, in.committed())
			})
		})
	}
}

func TestMessageNearTheDeliveryLimitKeepsItsPlaceInItsKey(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Unordered = false
		f.cfg.MaxBatch = 10
		f.cfg.Source = limitedSource{f.broker}
		f.broker.Publish(keyed("k", "1"), nearLimit(keyed("k", "2")), keyed("k", "3"), nearLimit(keyed("k", "4")), nearLimit(keyed("k", "2")))
		f.start()
		f.awaitRetries()
		require.Equal(t, []string{"1", "2", "3", "4"}, in.committed())
	})
}

func TestLateMessageNearTheDeliveryLimitStaysLate(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = deletedUntil(in, time.Hour)
		f.cfg.Source = limitedSource{f.broker}
		f.broker.Publish(nearLimit(sentAt("old", time.Now().Add(-2*time.Hour))), nearLimit(sentAt("recent", time.Now())))
		f.start()
		advance(time.Hour)
		require.Equal(t, []string{"recent"}, in.committed())
		require.Equal(t, []string{"old"}, lateIDs(t, in))
	})
}

func TestLargeMessageNearTheDeliveryLimitIsStoredAlone(t *testing.T) {
	onAside(t, func(t *testing.T, f *fixture, in *asideInbox) {
		f.cfg.Inbox = aloneInbox{in}
		f.cfg.Source = limitedSource{f.broker}
		f.broker.Publish(nearLimit(msg("a")), nearLimit(msg("b")))
		f.start()
		f.awaitRetries()
		require.Equal(t, []string{"a", "b"}, slices.Sorted(slices.Values(in.committed())))
	})
}

// aloneInbox stores no message within its batch, as the real one does with a large message.
type aloneInbox struct{ *asideInbox }

func (aloneInbox) Control(tx *Tx) stubinbox.Control[*Tx] { return stubinbox.PlainControl[*Tx]{Tx: tx} }
