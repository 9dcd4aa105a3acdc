package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Guarantee: R12.
func TestKeyOrWorkersNeedBothSettings(t *testing.T) {
	t.Parallel()
	const noKey, ordered = "several workers without a key", "providers send in any order"
	key := func(m *consumer.Message) []byte { return m.Body }
	db := pgtest.New(t)
	for name, c := range map[string]struct {
		cfg  Config
		plan consumer.Plan
		want string
	}{
		"one worker":                  {plan: consumer.Plan{Workers: 1, KeepOrder: true}},
		"one unordered worker":        {plan: consumer.Plan{Workers: 1}},
		"workers":                     {plan: consumer.Plan{Workers: 2, KeepOrder: true}, want: noKey},
		"unordered workers":           {plan: consumer.Plan{Workers: 2}, want: noKey},
		"workers, sent in order":      {cfg: Config{SentInOrder: true}, plan: consumer.Plan{Workers: 2, KeepOrder: true}, want: noKey},
		"a key":                       {cfg: Config{Key: key}, plan: consumer.Plan{Workers: 1, KeepOrder: true}, want: ordered},
		"the runner's key":            {plan: consumer.Plan{Workers: 1, KeepOrder: true, HasKeyFunction: func() bool { return true }}, want: ordered},
		"a key, unordered":            {cfg: Config{Key: key}, plan: consumer.Plan{Workers: 2}},
		"the runner's key, unordered": {plan: consumer.Plan{Workers: 2, HasKeyFunction: func() bool { return true }}},
		"a key, sent in order":        {cfg: Config{Key: key, SentInOrder: true}, plan: consumer.Plan{Workers: 2, KeepOrder: true}},
	} {
		err := newFixture(t, db, c.cfg).Check(t.Context(), c.plan)
		if c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}
