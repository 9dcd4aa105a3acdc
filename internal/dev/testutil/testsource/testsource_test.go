package testsource_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/testsource"
)

func TestATestReachesItsHelpersInEveryFile(t *testing.T) {
	t.Parallel()
	sources, err := testsource.ByTest(map[string]string{
		"a_test.go": `package p
			func TestMain(m *testing.M) { setUp() }
			func TestDeep(t *testing.T) { serve(newFixture()) }
			func Example() { println(other) }
			func Testify() {}`,
		"b_test.go": `package p
			const (
				page  = "guide"
				other = "unrelated"
			)
			type fixture[T any] struct{}
			func newFixture() *fixture[int] { return newFixture() }
			func (f *fixture[T]) Handle() { read(page) }
			func setUp() { println("everywhere") }`,
	})
	require.NoError(t, err)
	require.Equal(t, []string{"Example", "TestDeep"}, slices.Sorted(maps.Keys(sources)))
	require.Contains(t, sources["TestDeep"], `"guide"`)
	require.NotContains(t, sources["TestDeep"], `"unrelated"`)
	require.Contains(t, sources["Example"], `"everywhere"`)
	require.NotContains(t, sources["Example"], `"guide"`)
}
