package docs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A test names the guarantees that it checks in the last line of its comment, as in "Guarantee: I1, E2."
func TestEveryGuaranteeHasATest(t *testing.T) {
	t.Parallel()
	stated := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^- \*\*([A-Z]\d+)\.\*\* `).FindAllStringSubmatch(page(t, "docs/guarantees.md"), -1) {
		assert.False(t, stated[m[1]], "two guarantees are numbered %s", m[1])
		stated[m[1]] = true
	}
	require.NotEmpty(t, stated)

	tested := map[string]bool{}
	comment := regexp.MustCompile(`(?m)^// Guarantee: (.*?)\.?\n(func Test.*\n)?(\ttestmain\.SkipUnlessFull)?`)
	for path, text := range files(t, "_test.go") {
		for _, m := range comment.FindAllStringSubmatch(text, -1) {
			assert.NotEmpty(t, m[2], "%s: the comment for %s must be directly above a test", path, m[1])
			for id := range strings.SplitSeq(m[1], ", ") {
				assert.True(t, stated[id], "%s names the guarantee %s, which docs/guarantees.md does not state", path, id)
				if leftToFull := m[3] != ""; !leftToFull {
					tested[id] = true
				}
			}
		}
	}
	for id := range stated {
		assert.True(t, tested[id], "no test that make test runs has the comment \"Guarantee: %s.\"", id)
	}
}

func TestGuaranteesPageNamesNoTests(t *testing.T) {
	t.Parallel()
	prose, _, found := strings.Cut(page(t, "docs/guarantees.md"), "## The crash matrix")
	require.True(t, found)
	assert.Empty(t, regexp.MustCompile(`\bTest[A-Z]\w*`).FindAllString(prose, -1), "number the guarantee, and name it in the test's comment")
}
