package inboxtest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func processCases[Tx any]() caseSet[Tx] {
	return caseSet[Tx]{
		"one effect for each subscriber": suite[Tx].once,
		"batch":                          suite[Tx].batch,
		"hashes":                         suite[Tx].hashes,
		"ids are compared byte by byte":  suite[Tx].ids,
		"a failure leaves no trace":      suite[Tx].failure,
		"concurrent claims":              suite[Tx].concurrentClaims,
		"an unused claim is rolled back": suite[Tx].session,
	}
}

func (s suite[Tx]) once(ctx context.Context) {
	s.requireVerdicts(ctx, messages("a"), consumer.Processed)
	s.requireVerdicts(ctx, messages("a"), consumer.Duplicate)
	s.requireEffects(ctx, "a")
	_, err := s.process(ctx, "another", messages("a"), s.apply)
	require.NoError(s.t, err)
	s.requireEffects(ctx, "a", "a")
}

func (s suite[Tx]) batch(ctx context.Context) {
	s.requireVerdicts(ctx, messages("b"), consumer.Processed)
	var calls [][]*consumer.Message
	got, err := s.process(ctx, subscriber, messages("c", "b", "a", "c"), func(ctx context.Context, tx Tx, fresh []*consumer.Message) error {
		calls = append(calls, slices.Clone(fresh))
		return s.apply(ctx, tx, fresh)
	})
	require.NoError(s.t, err)
	require.Equal(s.t, [][]*consumer.Message{messages("c", "a")}, calls, "one call of apply, with the new messages in order")
	require.Equal(s.t, []consumer.Verdict{consumer.Processed, consumer.Duplicate, consumer.Processed, consumer.Duplicate}, got)
	s.requireEffects(ctx, "a", "b", "c")
}

func (s suite[Tx]) session(ctx context.Context) {
	session := s.Inbox.Session(subscriber)
	defer session.Close(ctx)
	process := func(ms, next []*consumer.Message) {
		got, err := session.Process(ctx, ms, s.apply, func() []*consumer.Message { return next }, inboxlink.ClaimOptions{})
		require.NoError(s.t, err)
		require.Equal(s.t, []consumer.Verdict{consumer.Processed}, got, ms[0].ID)
	}
	b := messages("b")
	process(messages("a"), b)
	process(b, messages("passed over"))
	process(messages("c"), messages("left"))
	session.Close(ctx)
	s.requireVerdicts(ctx, messages("passed over", "left"), consumer.Processed, consumer.Processed)
	process(messages("d"), nil)
	s.requireEffects(ctx, "a", "b", "c", "d", "passed over", "left")
}

func (s suite[Tx]) hashes(ctx context.Context) {
	first := messages("a", "b", "c")
	first[1].Hash = nil
	s.requireVerdicts(ctx, first, consumer.Processed, consumer.Processed, consumer.Processed)
	again := messages("a", "b", "c", "d")
	again[0].Hash = hash("another body")
	again[2].Hash = nil
	s.requireVerdicts(ctx, again, consumer.Mismatch, consumer.Duplicate, consumer.Duplicate, consumer.Processed)
	s.requireVerdicts(ctx, messages("a"), consumer.Duplicate)
	s.requireEffects(ctx, "a", "b", "c", "d")
}

func (s suite[Tx]) ids(ctx context.Context) {
	long := strings.Repeat("x", consumer.MaxIDBytes-1)
	ids := []string{"e", "E", "e ", "\u00e9", "e\u0301", "1", "01", `'"\%,{}`, "NULL", "🙂", "🙃", long + "a", long + "b"}
	for _, want := range []consumer.Verdict{consumer.Processed, consumer.Duplicate} {
		s.requireVerdicts(ctx, messages(ids...), slices.Repeat([]consumer.Verdict{want}, len(ids))...)
	}
	s.requireEffects(ctx, ids...)
}

func (s suite[Tx]) failure(ctx context.Context) {
	process := func(ctx context.Context, then func(context.Context) error) error {
		_, err := s.process(ctx, subscriber, messages("a", "b"), func(ctx context.Context, tx Tx, fresh []*consumer.Message) error {
			return errors.Join(s.apply(ctx, tx, fresh), then(ctx))
		})
		return err
	}
	require.ErrorIs(s.t, process(ctx, func(context.Context) error { return errApply }), errApply)
	func() {
		defer func() { _ = recover() }() // an inbox may pass the panic on, or return an error
		require.Error(s.t, process(ctx, func(context.Context) error { panic(errApply) }))
	}()
	ending, cancel := context.WithCancel(ctx)
	defer cancel()
	require.ErrorIs(s.t, process(ending, func(own context.Context) error {
		cancel()
		select {
		case <-own.Done():
		case <-ctx.Done():
		}
		return own.Err()
	}), context.Canceled, "the context of apply ends with that of Process")
	s.requireEffects(ctx)
	s.requireVerdicts(ctx, messages("a", "b"), consumer.Processed, consumer.Processed)
}

// concurrentClaims claims the same IDs concurrently, in both orders. Half of the transactions roll
// back, which must not make the messages duplicates for the others.
func (s suite[Tx]) concurrentClaims(ctx context.Context) {
	ids := strings.Split("abcdefghijklmnopqrst", "")
	for pair := range slices.Chunk(ids, 2) {
		var wg sync.WaitGroup
		for i, outcome := range []error{errApply, nil, nil, errApply} {
			wg.Go(func() { s.claimConcurrently(ctx, messages(pair[i%2], pair[1-i%2]), outcome) })
		}
		wg.Wait()
	}
	s.requireEffects(ctx, ids...)
}

func (s suite[Tx]) claimConcurrently(ctx context.Context, ms []*consumer.Message, outcome error) {
	err := consumer.ErrContention
	for errors.Is(err, consumer.ErrContention) && ctx.Err() == nil {
		_, err = s.process(ctx, subscriber, ms, func(ctx context.Context, tx Tx, fresh []*consumer.Message) error {
			return errors.Join(s.apply(ctx, tx, fresh), outcome)
		})
	}
	if !errors.Is(err, outcome) {
		assert.NoError(s.t, err, "a concurrent claim waits, or gets ErrContention")
	}
}
