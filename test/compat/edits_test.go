package compat

import (
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An edit changes files of the previous release.
type edit struct {
	// step is a phrase of the changelog's upgrade step that tells users to make this edit. It is empty in testEdits.
	step string
	// files holds paths or patterns of path.Match, separated by spaces. Each must match a file that contains old.
	files string
	// Every occurrence of old becomes new. In old, any run of white space matches any other.
	old, new string
}

// apply makes the edits. It ends the test if one of them is not allowed, or no longer applies.
func (files tree) apply(t *testing.T, steps string, upgrades, ofTests []edit) {
	t.Helper()
	for _, e := range upgrades {
		named := e.step != "" && strings.Contains(oneLine(steps), oneLine(e.step))
		assert.True(t, named, "the upgrade steps in CHANGELOG.md lack the phrase %q, which the edit of %q names", e.step, e.old)
		files.edit(t, e, func(string, span) {})
	}
	for _, e := range ofTests {
		files.edit(t, e, func(name string, s span) {
			f := files[name]
			usesInternals := strings.Contains(f.text, modulePath+"/internal/")
			isTest := strings.HasSuffix(name, "_test.go") && !isExample(name)
			assert.True(t, (isTest || usesInternals) && !f.printed(s), "%s: users copy %q, so its edit needs an upgrade step", name, e.old)
		})
	}
	if t.Failed() {
		t.FailNow()
	}
}

// edit makes one edit, and calls check before each replacement.
func (files tree) edit(t *testing.T, e edit, check func(name string, s span)) {
	t.Helper()
	require.NotEmpty(t, e.files, "the edit of %q", e.old)
	require.NotEmpty(t, e.old, "the edit of %s", e.files)
	old := regexp.MustCompile(strings.Join(strings.Fields(regexp.QuoteMeta(e.old)), `\s+`))
	for pattern := range strings.FieldsSeq(e.files) {
		applied := false
		for name, f := range files {
			matches, err := path.Match(pattern, name)
			require.NoError(t, err)
			if !matches || isLibrary(name) {
				continue
			}
			places := old.FindAllStringIndex(f.text, -1)
			for i := len(places) - 1; i >= 0; i-- {
				s := span{places[i][0], places[i][1]}
				check(name, s)
				f.replace(s, e.new)
				applied = true
			}
		}
		assert.True(t, applied, "an edit no longer applies: %s of the previous release lacks %q", pattern, e.old)
	}
}

// internalImport matches the import path of a package below internal, and captures its directory.
var internalImport = regexp.MustCompile(`"` + regexp.QuoteMeta(modulePath) + `/(internal/[\w/]+)"`)

// followMoves changes the previous release's imports of internal packages that have moved and kept their names.
func (files tree) followMoves() {
	exists := map[string]bool{}
	byName := map[string]string{}
	for _, name := range files.names() {
		if dir := path.Dir(name); isLibrary(name) && strings.HasPrefix(name, "internal/") {
			exists[dir] = true
			byName[path.Base(dir)] = dir
		}
	}
	for _, f := range files {
		for _, imported := range internalImport.FindAllStringSubmatch(f.text, -1) {
			dir := imported[1]
			if moved, found := byName[path.Base(dir)]; found && !exists[dir] {
				f.text = strings.ReplaceAll(f.text, imported[0], `"`+modulePath+"/"+moved+`"`)
			}
		}
	}
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// upgradeSteps returns the first section of a changelog whose heading begins with "Upgrading from", or "".
func upgradeSteps(changelog string) string {
	heading := regexp.MustCompile(`(?m)^(#+) Upgrading from .*$`).FindStringSubmatchIndex(changelog)
	if heading == nil {
		return ""
	}
	steps := changelog[heading[1]:]
	level := heading[3] - heading[2]
	next := regexp.MustCompile(`(?m)^#` + strings.Repeat("#?", level-1) + ` `)
	return next.Split(steps, 2)[0]
}

func TestUpgradeStepsEndWithTheirSection(t *testing.T) {
	t.Parallel()
	const changelog = "## Unreleased\n### Upgrading from 2\n#### Before\nnew\n### Added\n## 2\n### Upgrading from 1\nold\n"
	require.Equal(t, "\n#### Before\nnew\n", upgradeSteps(changelog))
}
