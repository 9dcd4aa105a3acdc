package dispatch

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLowWatermark(t *testing.T) {
	var f lowWatermark
	for _, step := range []struct {
		what, epoch   string
		drawn, oldest int64
		writers       []string
		want          int64
	}{
		{"the first look", "a", 10, emptyShard, nil, 0},
		{"nobody writes", "a", 10, emptyShard, []string{}, 11},
		{"a writer may have 11", "a", 20, emptyShard, []string{"x"}, 11},
		{"it stays open", "a", 30, emptyShard, []string{"x", "y"}, 11},
		{"nobody has asked", "a", 30, emptyShard, nil, 11},
		{"it is prepared", "a", 30, emptyShard, []string{prepared, "y"}, 11},
		{"it has committed 15", "a", 40, 15, []string{"y"}, 15},
		{"that is published", "a", 40, emptyShard, []string{"y"}, 21},
		{"the sequence was set back", "a", 30, emptyShard, nil, 0},
		{"it rises again", "a", 30, emptyShard, []string{}, 31},
		{"another server", "b", 50, emptyShard, []string{}, 0},
		{"it rises there", "b", 50, emptyShard, []string{}, 51},
		{"a sweep finds a row below", "b", 50, 3, nil, 0},
	} {
		f.advance(pollResult{step.epoch, step.drawn, step.writers, []int64{step.oldest}})
		require.Equal(t, step.want, f.cursor(0).seq, step.what)
	}
}
