package inboxtest

import (
	"context"
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func failureCases[Tx any]() caseSet[Tx] {
	return caseSet[Tx]{
		"set aside and retried": suite[Tx].retried,
		"dispositions":          suite[Tx].dispositions,
		"behind":                suite[Tx].behind,
		"crashes":               suite[Tx].crashes,
	}
}

func (s suite[Tx]) setAside(ctx context.Context, m *consumer.Message, retryIn time.Duration, want consumer.Verdict) {
	s.t.Helper()
	got, err := s.Inbox.SetAside(ctx, subscriber,
		consumer.Failure{Message: m, Reason: consumer.ReasonFailed, Error: "first", Attempts: 1, RetryIn: retryIn})
	require.NoError(s.t, err)
	require.Equal(s.t, want, got)
}

// retry retries the due message with a handler that returns handlerErr. It returns nil if none is due.
func (s suite[Tx]) retry(ctx context.Context, handlerErr error, d inboxlink.Disposition) (given *consumer.Failure) {
	s.t.Helper()
	session := s.Inbox.RetrySession(subscriber, inboxlink.Poller[consumer.Failure]{})
	defer session.Close(ctx)
	res := session.Retry(ctx, inboxlink.Limits{}, func(ctx context.Context, tx Tx, batch []consumer.Failure) error {
		given = new(batch[0])
		return errors.Join(s.Write(ctx, tx, given.Message.ID), handlerErr)
	}, func(f *consumer.Failure, _ error, remove func() error) inboxlink.Disposition {
		f.Error = "later"
		f.RetryIn = 0
		f.Attempts++
		if d == inboxlink.Removed {
			require.NoError(s.t, remove())
		}
		return d
	})
	require.ErrorIs(s.t, res.Err, handlerErr)
	want := inboxlink.Committed
	switch {
	case given == nil:
		want = inboxlink.NothingDue
	case handlerErr != nil:
		want = inboxlink.Disposed
	}
	require.Equal(s.t, want, res.Outcome)
	return given
}

func (s suite[Tx]) retried(ctx context.Context) {
	ms := messages("due", "later", "never")
	m := ms[0]
	m.Type = "type"
	m.Topic = "topic"
	m.Body = []byte{0, 255}
	m.Headers = consumer.Headers{{Key: "h", Value: []byte{255}}, {Key: "h", Value: []byte{0}}}
	for i, retryIn := range []time.Duration{0, time.Hour, -1} {
		s.setAside(ctx, ms[i], retryIn, consumer.SetAside)
	}
	s.setAside(ctx, m, 0, consumer.Duplicate)
	s.setAside(ctx, &consumer.Message{ID: m.ID, Hash: hash("another body")}, 0, consumer.Mismatch)
	f := s.retry(ctx, nil, inboxlink.Undone)
	require.NotNil(s.t, f, "a message is due")
	content := func(m *consumer.Message) []any { return []any{m.ID, m.Type, m.Topic, m.Key, m.Body, m.Headers} }
	require.Equal(s.t, content(m), content(f.Message))
	require.Nil(s.t, s.retry(ctx, nil, inboxlink.Undone), "no other message is due")
	s.requireVerdicts(ctx, ms, consumer.Duplicate, consumer.Duplicate, consumer.Duplicate)
	s.requireEffects(ctx, "due")
}

func (s suite[Tx]) dispositions(ctx context.Context) {
	s.setAside(ctx, messages("a")[0], 0, consumer.SetAside)
	s.retry(ctx, errApply, inboxlink.Undone)
	require.Equal(s.t, "first", s.retry(ctx, errApply, inboxlink.Rewritten).Error, "after Undone")
	require.Equal(s.t, "later", s.retry(ctx, errApply, inboxlink.Removed).Error, "after Stored")
	require.Nil(s.t, s.retry(ctx, nil, inboxlink.Undone), "after Removed")
	s.requireEffects(ctx)
	s.requireVerdicts(ctx, messages("a"), consumer.Processed)
}

func (s suite[Tx]) behind(ctx context.Context) {
	s.setAside(ctx, messages("a")[0], time.Hour, consumer.SetAside)
	for key, want := range map[string]bool{"key": true, "another key": false} {
		m := &consumer.Message{ID: key, Key: []byte(key)}
		got := !want
		_, err := s.process(ctx, subscriber, []*consumer.Message{m}, func(ctx context.Context, tx Tx, _ []*consumer.Message) (err error) {
			got, err = s.Inbox.Behind(ctx, tx, subscriber, m)
			return err
		})
		require.NoError(s.t, err)
		require.Equal(s.t, want, got, key)
	}
}

func (s suite[Tx]) crashes(ctx context.Context) {
	in := s.Inbox
	ids := []string{"ended", "crashed"}
	crashes, err := in.BeginAttempts(ctx, subscriber, ids, "first runner", false)
	require.NoError(s.t, err)
	require.Equal(s.t, []int{0, 0}, crashes)
	require.NoError(s.t, in.EndAttempts(ctx, subscriber, ids[:1]))
	crashes, err = in.BeginAttempts(ctx, subscriber, ids, "second runner", false)
	require.NoError(s.t, err)
	require.Equal(s.t, []int{0, 1}, crashes)
}
