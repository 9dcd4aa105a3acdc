package simulation

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestErrorTextDoesNotLiftThePostponeLimit(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"dependency":           inboxlink.DependencyPrefix + "the invoice",
		"postponed dependency": inboxlink.PostponedDependencyPrefix + "the invoice",
		"found ID":             inboxlink.MarkIDFound("the invoice"),
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.start()
				w.behave(always(consumer.Postpone(10*time.Second, time.Minute, errors.New(text))))
				w.publish("k")
				time.Sleep(35 * time.Second)
				require.Equal(w.t, 1, w.count("failed_messages where "+failedrow.Postponed), w.describe())
				time.Sleep(time.Minute)
				require.Equal(w.t, 1, w.count("failed_messages where "+failedrow.RequiresAction), w.describe())
				w.behave(nil)
				w.retry("true")
			})
		})
	}
}

func TestOutageOfAPostponedMessageIsVisibleAndKeepsItsLimit(t *testing.T) {
	simulate(t, func(w *world) {
		postpone := always(consumer.Postpone(10*time.Second, time.Minute, errFailed))
		w.start()
		w.behave(postpone)
		w.publish("k")
		time.Sleep(15 * time.Second)

		w.behave(always(errUnavailable))
		time.Sleep(2 * time.Minute)
		require.Equal(w.t, 1, w.count("failed_messages where "+failedrow.AwaitsDependency), w.describe())

		w.behave(postpone)
		time.Sleep(45 * time.Second)
		require.Equal(w.t, 1, w.count("failed_messages where "+failedrow.RequiresAction), w.describe())
		w.behave(nil)
		w.retry("true")
	})
}
