package compat

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A checker type-checks the packages of a tree. The compiler would stop at errors in code that users never see, and
// would need minutes for the dependencies of the other modules. The checker leaves those dependencies unresolved, so
// go/types skips the expressions that use them.
type checker struct {
	t         *testing.T
	files     tree
	byDir     map[string][]string // the Go files that this platform builds
	positions *token.FileSet
	compiled  types.Importer // the standard library and the main module's dependencies
	imported  map[string]*types.Package
}

func newChecker(t *testing.T, files tree) *checker {
	t.Helper()
	c := &checker{t: t, files: files, byDir: map[string][]string{}, positions: token.NewFileSet(), imported: map[string]*types.Package{}}
	platform := build.Default
	platform.BuildTags = []string{"citus", "cluster", "recovery", "versions"}
	platform.JoinPath = path.Join
	platform.OpenFile = func(name string) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(files[name].text)), nil
	}
	for _, name := range files.names() {
		if path.Ext(name) != ".go" {
			continue
		}
		builds, err := platform.MatchFile(path.Split(name))
		require.NoError(t, err)
		if builds {
			c.byDir[path.Dir(name)] = append(c.byDir[path.Dir(name)], name)
		}
	}

	list := exec.CommandContext(t.Context(), "go", "list", "-C", root, "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}",
		".", "./brokers/kafka", "./brokers/rabbitmq", "github.com/jackc/pgx/v5/stdlib", "github.com/stretchr/testify/require", "testing/synctest")
	list.Stderr = t.Output()
	output, err := list.Output()
	require.NoError(t, err)
	exports := map[string]string{}
	for line := range strings.Lines(string(output)) {
		importPath, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[importPath] = export
	}
	c.compiled = importer.ForCompiler(c.positions, "gc", func(importPath string) (io.ReadCloser, error) { return os.Open(exports[importPath]) })
	return c
}

// notInName matches the parts of an import path that a package's name omits by convention.
var notInName = regexp.MustCompile(`/v\d+$|[-.]go\b|\bgo-`)

// Import implements [types.Importer].
func (c *checker) Import(importPath string) (*types.Package, error) {
	rest, ours := strings.CutPrefix(importPath, modulePath)
	if !ours {
		pkg, err := c.compiled.Import(importPath)
		if err != nil {
			return types.NewPackage(importPath, path.Base(notInName.ReplaceAllString(importPath, ""))), err
		}
		return pkg, nil
	}
	if pkg := c.imported[importPath]; pkg != nil {
		return pkg, nil
	}
	var parsed []*ast.File
	for _, name := range c.byDir[path.Clean("."+rest)] {
		if !strings.HasSuffix(name, "_test.go") {
			parsed = append(parsed, c.parse(name, c.files[name].text))
		}
	}
	if len(parsed) == 0 {
		return nil, os.ErrNotExist
	}
	config := types.Config{Importer: c, IgnoreFuncBodies: true, Error: func(error) {}}
	c.imported[importPath], _ = config.Check(importPath, c.positions, parsed, nil) // only unresolved dependencies cause errors
	return c.imported[importPath], nil
}

func (c *checker) parse(name, text string) *ast.File {
	parsed, err := parser.ParseFile(c.positions, name, text, parser.SkipObjectResolution)
	require.NoError(c.t, err)
	return parsed
}

// breaks returns the errors in the examples and in the blocks of the manual.
func (c *checker) breaks() (found []string) {
	checked := map[string]bool{}
	for _, name := range c.files.names() {
		f, dir := c.files[name], path.Dir(name)
		switch {
		case path.Ext(name) == ".md":
			found = append(found, c.checkPrograms(name)...)
		case dir == "test/docs/testdata/blocks": // each file is a package
			found = append(found, c.check(c.parse(name, f.text))...)
		case (isExample(name) || len(f.blocks) > 0) && !checked[dir]:
			checked[dir] = true
			found = append(found, c.checkDirectory(dir)...)
		}
	}
	return found
}

// checkPrograms checks the blocks of a page that are whole programs. One without a function main is a further file of the
// program before it, such as its test.
func (c *checker) checkPrograms(name string) (found []string) {
	page := c.files[name]
	var programs [][]*ast.File
	for _, b := range page.blocks {
		block := page.text[b.start:b.end]
		if !isProgram(block) {
			continue
		}
		if strings.Contains(block, "func main(") || len(programs) == 0 {
			programs = append(programs, nil)
		}
		earlierLines := strings.Repeat("\n", strings.Count(page.text[:b.start], "\n"))
		last := len(programs) - 1
		programs[last] = append(programs[last], c.parse(name, earlierLines+block))
	}
	for _, parsed := range programs {
		found = append(found, c.check(parsed...)...)
	}
	return found
}

// checkDirectory checks a package and its external tests.
func (c *checker) checkDirectory(dir string) (found []string) {
	packages := map[string][]*ast.File{}
	for _, name := range c.byDir[dir] {
		parsed := c.parse(name, c.files[name].text)
		packages[parsed.Name.Name] = append(packages[parsed.Name.Name], parsed)
	}
	for _, parsed := range packages {
		found = append(found, c.check(parsed...)...)
	}
	return found
}

// check returns the errors of one package that are in an example or a block.
func (c *checker) check(parsed ...*ast.File) (found []string) {
	config := types.Config{Importer: c, Error: func(err error) {
		e := err.(types.Error)
		at := c.positions.Position(e.Pos)
		f := c.files[at.Filename]
		if f == nil || isLibrary(at.Filename) {
			return
		}
		documented := isExample(at.Filename) || path.Ext(at.Filename) == ".md" || f.printed(span{at.Offset, at.Offset + 1})
		if missing, isImport := strings.CutPrefix(e.Msg, "could not import "); isImport {
			public := strings.HasPrefix(missing, modulePath) && !strings.Contains(missing, "/internal/")
			documented = public && (documented || len(f.blocks) > 0)
		}
		if documented {
			found = append(found, fmt.Sprintf("%s: %s", at, e.Msg))
		}
	}}
	_, _ = config.Check(parsed[0].Name.Name, c.positions, parsed, nil) // config.Error has seen every error
	return found
}
