package inbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Guarantee: I2.
func TestOneEffectPerMessage(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for _, want := range []consumer.Verdict{consumer.Processed, consumer.Duplicate, consumer.Duplicate} {
		got, err := b.process(b.record, message("m1", "body"))
		require.NoError(t, err)
		require.Equal(t, verdicts(want), got)
	}
	b.requireEffects(1)
	b.requireIdle()
}

func TestOneEffectPerSubscriber(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for _, subscriber := range []string{"billing", "shipping"} {
		got, err := b.Process(b.ctx, subscriber, []*consumer.Message{message("m1", "body")}, b.record)
		require.NoError(t, err)
		require.Equal(t, verdicts(consumer.Processed), got)
	}
	b.requireEffects(2)
}

func TestMismatch(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	_, err := b.process(b.record, message("m1", "one body"))
	require.NoError(t, err)

	got, err := b.process(b.record, message("m1", "another"))
	require.NoError(t, err)
	require.Equal(t, verdicts(consumer.Mismatch), got)

	got, err = b.process(b.record, message("m1", "")) // nothing to compare
	require.NoError(t, err)
	require.Equal(t, verdicts(consumer.Duplicate), got)
	b.requireEffects(1)
}

func TestBatch(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	_, err := b.process(b.record, sample("old"), sample("taken"))
	require.NoError(t, err)

	var order []string
	batch := []*consumer.Message{
		message("z", "1"), sample("old"), message("a", "2"), message("z", "1"),
		message("taken", "other"), message("a", "other"), message("m", ""),
	}
	got, err := b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		for _, m := range fresh {
			order = append(order, m.ID)
		}
		return b.record(ctx, tx, fresh)
	}, batch...)
	require.NoError(t, err)
	require.Equal(t, []string{"z", "a", "m"}, order, "the order delivered")
	require.Equal(t, verdicts(consumer.Processed, consumer.Duplicate, consumer.Processed, consumer.Duplicate,
		consumer.Mismatch, consumer.Mismatch, consumer.Processed), got)
	b.requireEffects(5)
}

func TestNothingNewDoesNotCallApply(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	_, err := b.process(b.record, sample("m1"), sample("m2"))
	require.NoError(t, err)
	got, err := b.process(func(context.Context, pgx.Tx, []*consumer.Message) error {
		t.Error("called")
		return nil
	}, sample("m2"), sample("m1"))
	require.NoError(t, err)
	require.Equal(t, verdicts(consumer.Duplicate, consumer.Duplicate), got)

	got, err = b.process(nil)
	require.NoError(t, err)
	require.Empty(t, got)
	b.requireIdle()
}

func TestFailureLeavesNoTrace(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	fail := func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
		require.NoError(t, b.record(ctx, tx, fresh))
		return errHandler
	}
	_, err := b.process(fail, sample("m1"), sample("m2"))
	require.ErrorIs(t, err, errHandler)
	require.NotErrorIs(t, err, consumer.ErrOutage)
	b.requireEffects(0)

	require.PanicsWithValue(t, "oh", func() {
		_, _ = b.process(func(ctx context.Context, tx pgx.Tx, fresh []*consumer.Message) error {
			require.NoError(t, b.record(ctx, tx, fresh))
			panic("oh")
		}, sample("m1"))
	})
	b.requireEffects(0)
	b.requireIdle()

	_, err = b.process(b.record, sample("m1"), sample("m2"))
	require.NoError(t, err)
	b.requireEffects(2)
}

// Invalid input from a direct caller of Process is not an outage.
func TestProcessRefusesWhatCannotBeStored(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for _, bad := range []*consumer.Message{
		sample(""), sample("a\x00"), {ID: "m1", Hash: []byte("short")},
	} {
		_, err := b.process(b.record, sample("good"), bad)
		require.Error(t, err)
		require.NotErrorIs(t, err, consumer.ErrOutage)
	}
	_, err := b.Process(b.ctx, "", []*consumer.Message{sample("m1")}, b.record)
	require.ErrorContains(t, err, "subscriber")
	require.NotErrorIs(t, err, consumer.ErrOutage)
	b.requireEffects(0)
}

// Every ID that PostgreSQL can store survives the round trip.
func TestIDs(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	long := make([]byte, consumer.MaxIDBytes)
	for i := range long {
		long[i] = 'x'
	}
	ids := []string{"a", "A", " a", "a ", "ä", "a\u0308", `"`, `\`, "'", "{a,b}", "NULL", "null", "$1", "\t\n", "日本", string(long)}
	ms := make([]*consumer.Message, len(ids))
	for i, id := range ids {
		require.NoError(t, consumer.CheckID(id))
		ms[i] = sample(id)
	}
	for range 2 {
		_, err := b.process(b.record, ms...)
		require.NoError(t, err)
		b.requireEffects(len(ids))
	}
	for _, m := range ms {
		got, err := b.process(b.record, m)
		require.NoError(t, err)
		require.Equal(t, verdicts(consumer.Duplicate), got, m.ID)
	}
}

// Message.Hash may be nil or empty.
func TestEmptyHash(t *testing.T) {
	b := newFixture(t, inbox.Config{})
	for _, ms := range [][]*consumer.Message{{{ID: "a", Hash: []byte{}}}, {{ID: "b", Hash: []byte{}}, {ID: "c"}}} {
		_, err := b.process(b.record, ms...)
		require.NoError(t, err)
	}
	b.requireEffects(3)
}

// FuzzID checks that PostgreSQL stores every ID that consumer.CheckID accepts, and keeps distinct IDs
// apart.
func FuzzID(f *testing.F) {
	f.Add("a", "A")
	f.Add("a", "a ")
	f.Add("é", "e\u0301")
	f.Add("null", "{}")
	f.Add(`"`, `\`)
	f.Add("a\x00", "\xff")
	f.Add("", strings.Repeat("ü", consumer.MaxIDBytes/2))
	db := pgtest.New(f)
	in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
	require.NoError(f, err)
	seen := map[string]bool{}
	f.Fuzz(func(t *testing.T, one, two string) {
		valid := consumer.CheckID(one) == nil && consumer.CheckID(two) == nil
		var want []consumer.Verdict
		for _, id := range []string{one, two, one} {
			v := consumer.Processed
			if seen[id] {
				v = consumer.Duplicate
			}
			want = append(want, v)
			seen[id] = valid || seen[id]
		}
		got, err := in.Process(t.Context(), subscriber, []*consumer.Message{message(one, ""), message(two, ""), message(one, "")},
			func(context.Context, pgx.Tx, []*consumer.Message) error { return nil })
		if !valid {
			require.True(t, errors.Is(err, consumer.ErrNoID), "%q, %q: %v", one, two, err)
			return
		}
		require.NoError(t, err, "%q, %q", one, two)
		require.Equal(t, want, got, "%q, %q", one, two)
	})
}
