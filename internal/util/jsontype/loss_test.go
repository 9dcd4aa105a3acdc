package jsontype_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/jsontype"
)

// It is not parallel, because it counts the allocations of the whole process.
func TestLossOfExaminesEachTypeOnce(t *testing.T) {
	type line struct {
		Name  string
		Cents int
		At    time.Time
	}
	lines := slices.Repeat([]line{{"tea", 250, time.Now()}}, 1000)
	lines[len(lines)-1].Name = "\xff"
	var loss jsontype.Loss
	allocations := testing.AllocsPerRun(3, func() { loss = jsontype.LossOf(reflect.ValueOf(lines)) })
	require.Equal(t, "a string that is not UTF-8", loss.Value)
	require.Less(t, allocations, 1.5*float64(len(lines)))
}
