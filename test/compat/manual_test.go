package compat

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A tree holds files by their path in the repository.
type tree map[string]*file

type file struct {
	text string
	// blocks are the parts of text that the manual prints.
	blocks []span
}

// A span is a range of byte offsets, without its end.
type span struct{ start, end int }

// printed reports whether the manual prints any byte of s.
func (f *file) printed(s span) bool {
	return slices.ContainsFunc(f.blocks, func(b span) bool { return b.start < s.end && s.start < b.end })
}

// replace replaces s with text, and keeps the blocks around the same code.
func (f *file) replace(s span, text string) {
	f.text = f.text[:s.start] + text + f.text[s.end:]
	moved := func(offset int) int {
		if offset >= s.end {
			return offset + len(text) - (s.end - s.start)
		}
		return min(offset, s.start)
	}
	for i, b := range f.blocks {
		f.blocks[i] = span{moved(b.start), moved(b.end)}
	}
}

// readTree reads the regular files that keep accepts, except hidden ones and build results.
func readTree(t *testing.T, files fs.FS, keep func(name string) bool) tree {
	t.Helper()
	all := tree{}
	require.NoError(t, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && (strings.HasPrefix(entry.Name(), ".") || name == "bin") {
			return fs.SkipDir
		}
		if !entry.Type().IsRegular() || strings.HasPrefix(entry.Name(), ".") || !keep(name) {
			return nil
		}
		text, err := fs.ReadFile(files, name)
		all[name] = &file{text: string(text)}
		return err
	}))
	return all
}

func (files tree) names() []string { return slices.Sorted(maps.Keys(files)) }

// isLibrary reports whether a file comes from this checkout. All others come from the previous release.
func isLibrary(name string) bool {
	if base := path.Base(name); base == "go.mod" || base == "go.sum" {
		return true
	}
	top, _, _ := strings.Cut(name, "/")
	isTest := strings.HasSuffix(name, "_test.go") || strings.Contains(name, "/testdata/")
	return !isTest && path.Ext(name) != ".md" && !slices.Contains([]string{"examples", "test", "docs", "bench"}, top)
}

// exampleFile matches the files that users read whole.
var exampleFile = regexp.MustCompile(`^test/docs/testdata/blocks/|^consumer/consumertest/testdata/shop/|(^|/)example(_\w+|s_run)?_test\.go$`)

func isExample(name string) bool {
	isProgram := strings.HasPrefix(name, "examples/") && !strings.HasSuffix(name, "_test.go")
	return path.Ext(name) == ".go" && (isProgram || exampleFile.MatchString(name))
}

// goBlock matches a fenced block of Go, and captures its text.
var goBlock = regexp.MustCompile("(?ms)^ *```go\n(.*?)^ *```")

// markBlocks finds the source of each block of Go on the pages. As in test/docs, a block is either a whole program,
// or an excerpt that differs from a compiled file only in comments and white space.
func (files tree) markBlocks(t *testing.T) {
	t.Helper()
	names := files.names()
	scanned := map[string]tokens{}
	for _, name := range names {
		if path.Ext(name) == ".go" && !isLibrary(name) {
			scanned[name] = scan(files[name].text)
		}
	}
	for _, name := range names {
		if path.Ext(name) != ".md" {
			continue
		}
		page := files[name]
		for _, match := range goBlock.FindAllStringSubmatchIndex(page.text, -1) {
			page.blocks = append(page.blocks, span{match[2], match[3]})
			block := page.text[match[2]:match[3]]
			excerpt := scan(block)
			found := isProgram(block)
			for source, all := range scanned {
				if s, ok := all.find(excerpt); ok {
					files[source].blocks = append(files[source].blocks, s)
					found = true
				}
			}
			// The pages of add-on modules also have fragments that no test compiles.
			inManual := name == "README.md" || path.Dir(name) == "docs"
			require.True(t, found || !inManual, "%s: no file has this block:\n%s", name, block)
		}
	}
}

func isProgram(block string) bool {
	return strings.HasPrefix(scan(block).text, scan("package main").text)
}

// tokens is Go source without its comments and layout.
type tokens struct {
	text  string // has a separator around every token
	spans []span // of each token in the source
}

const separator = "\x00"

func scan(source string) tokens {
	var s scanner.Scanner
	positions := token.NewFileSet().AddFile("", -1, len(source))
	s.Init(positions, []byte(source), nil, 0)
	var text strings.Builder
	var spans []span
	for {
		position, kind, literal := s.Scan()
		if kind == token.EOF {
			return tokens{text.String() + separator, spans}
		}
		if kind == token.SEMICOLON { // mostly stands for the end of a line
			continue
		}
		if !kind.IsLiteral() {
			literal = kind.String()
		}
		text.WriteString(separator + literal)
		start := positions.Offset(position)
		spans = append(spans, span{start, start + len(literal)})
	}
}

// find returns the first place of excerpt in the source.
func (all tokens) find(excerpt tokens) (span, bool) {
	before, _, found := strings.Cut(all.text, excerpt.text)
	if !found || len(excerpt.spans) == 0 {
		return span{}, false
	}
	first := strings.Count(before, separator)
	return span{all.spans[first].start, all.spans[first+len(excerpt.spans)-1].end}, true
}
