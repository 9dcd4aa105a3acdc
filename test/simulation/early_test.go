package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ackafter/ackafter/consumer"
)

// Retries are so slow that each early message is due again before the others have been tried, and that
// every attempt outlasts the result of a search.
func TestEarlyKeysContinueWhileRetriesCannotKeepUp(t *testing.T) {
	t.Parallel()
	t.Run("slow attempts", func(t *testing.T) {
		simulate(t, func(w *world) { sendInReverse(w, 3*time.Second) })
	})
	t.Run("rate limit", func(t *testing.T) {
		simulate(t, func(w *world) {
			w.cfg.RateLimit = tokens(time.Tick(3 * time.Second))
			sendInReverse(w, 0)
		})
	})
}

// sendInReverse sends three messages for each key, from three topics. Each needs the one that arrives after it.
func sendInReverse(w *world, attemptTime time.Duration) {
	const keys, topics = 10, 3
	var done sync.Map
	w.behave(func(n int, m *consumer.Message) error {
		time.Sleep(attemptTime)
		if _, ready := done.Load(n - 1); !ready && m.Topic != "0" {
			return consumer.TooEarly(10*time.Second, 24*time.Hour, errors.New("the previous message is missing"))
		}
		done.Store(n, nil)
		return nil
	})
	w.sent = keys * topics
	for n := w.sent; n > 0; n-- {
		id := strconv.Itoa(n)
		w.broker.Publish(&consumer.Message{
			ID: id, Body: []byte(id), Key: fmt.Append(nil, (n-1)/topics), Topic: strconv.Itoa((n - 1) % topics), Time: time.Now(),
		})
	}
	w.start()
}

// tokens is a rate limit with a burst of one.
type tokens <-chan time.Time

func (c tokens) Allow() bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c tokens) Wait(ctx context.Context) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
