package dispatch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPlaceInLine(t *testing.T) {
	t.Parallel()
	began := time.Now()
	at := func(d time.Duration, seq int64) place { return place{since: began.Add(d), seq: seq} }
	for name, c := range map[string]struct{ first, second place }{
		"two shards of one backlog":      {at(time.Millisecond, 1), at(0, 2)},
		"an old event that is read late": {at(0, 2), at(readTogether, 1)},
		"a new key before a busy one":    {at(0, 9), at(time.Millisecond, hadTurn)},
		"a busy key before a new one":    {at(0, hadTurn), at(time.Millisecond, 9)},
	} {
		assert.True(t, c.first.isBefore(c.second), name)
		assert.False(t, c.second.isBefore(c.first), name)
	}
}
