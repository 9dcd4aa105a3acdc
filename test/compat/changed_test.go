package compat

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/testsource"
)

// changedTests returns the tests of a package whose code, programs or pages differ from today's. Running any other
// would only repeat a test of this checkout.
func (files tree) changedTests(t *testing.T, today tree, dir string) (changed []string) {
	t.Helper()
	differing := slices.DeleteFunc(files.names(), func(name string) bool {
		return isLibrary(name) || (today[name] != nil && today[name].text == files[name].text)
	})
	before, now := files.tests(t, dir), today.tests(t, dir)
	for _, test := range slices.Sorted(maps.Keys(before)) {
		source := before[test]
		if source != now[test] || slices.ContainsFunc(differing, func(name string) bool { return mayUse(source, dir, name) }) {
			changed = append(changed, test)
		}
	}
	return changed
}

// tests returns the source of each test of a package.
func (files tree) tests(t *testing.T, dir string) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for name, f := range files {
		if path.Dir(name) == dir && strings.HasSuffix(name, "_test.go") {
			texts[name] = f.text
		}
	}
	sources, err := testsource.ByTest(texts)
	require.NoError(t, err)
	return sources
}

// allPages matches the source of a test that looks for pages by their extension.
var allPages = regexp.MustCompile(`[*"]\.md"`)

// mayUse reports whether a test of the package in dir, with the given source, may compile or read the named file.
func mayUse(source, dir, name string) bool {
	relative, isBelow := strings.CutPrefix(name, dir+"/")
	switch {
	case strings.Contains(source, name+`"`), isBelow && strings.Contains(source, relative+`"`):
		return true
	case path.Ext(name) == ".md":
		return allPages.MatchString(source)
	case isBelow && strings.HasPrefix(relative, "testdata/"):
		return strings.Contains(source, "testdata")
	case strings.HasSuffix(name, "_test.go"): // source has what the test compiles of it
		return false
	}
	return isBelow || strings.HasPrefix(name, "examples/internal/") || strings.Contains(source, path.Dir(name))
}

func TestOnlyChangedTestsOfThePreviousReleaseRun(t *testing.T) {
	t.Parallel()
	const dir = "examples/shop"
	release := func() tree {
		return tree{
			dir + "/main.go":        {text: "package main"},
			dir + "/main_test.go":   {text: "package main; func TestPage() { read(guide) }; func TestOrder() { order() }"},
			dir + "/helper_test.go": {text: `package main; const guide = "../../pages/guide.md"; func order() { pay(1) }`},
			"pages/guide.md":        {text: "a page"},
			"pages/other.md":        {text: "a page"},
		}
	}
	for name, want := range map[string][]string{
		"pages/other.md":        nil,
		"pages/guide.md":        {"TestPage"},
		dir + "/helper_test.go": {"TestOrder"},
		dir + "/main.go":        {"TestOrder", "TestPage"},
	} {
		today := release()
		today[name].text = strings.Replace(today[name].text, "pay(1)", "pay(2)", 1) + "\n"
		require.Equal(t, want, release().changedTests(t, today, dir), name)
	}
	require.Equal(t, []string{"TestOrder", "TestPage"}, release().changedTests(t, tree{}, dir), "a deleted example")
}
