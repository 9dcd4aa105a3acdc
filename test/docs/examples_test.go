package docs

import (
	"bytes"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// pkg.go.dev shows an example as a program, with the declarations that it uses from its own file. It omits the
// unused variables of a group but keeps their imports, so declare those separately if an import is "not used".
func TestExamplesCompileOutsideTheirPackages(t *testing.T) {
	t.Parallel()
	modules := map[string][]sourceFile{}
	for path, text := range files(t, "_test.go") {
		if strings.Contains(text, "\nfunc Example") {
			module := moduleOf(path)
			modules[module] = append(modules[module], examplePrograms(t, path)...)
		}
	}
	require.NotEmpty(t, modules)
	for module, programs := range modules {
		assertTypeChecks(t, module, programs...)
	}
}

func TestCodeToCopyImportsNothingInternal(t *testing.T) {
	t.Parallel()
	links := regexp.MustCompile(`\]\((\S+\.go)\)`).FindAllStringSubmatch(page(t, "examples/README.md"), -1)
	require.NotEmpty(t, links)
	for _, link := range links {
		path := filepath.Join(root, "examples", link[1])
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		require.NoError(t, err)
		assertPublicImports(t, path, file)
	}
}

// examplePrograms returns the examples of a test file as pkg.go.dev shows them.
func examplePrograms(t *testing.T, path string) (programs []sourceFile) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, nil, parser.ParseComments)
	require.NoError(t, err)
	assertPublicImports(t, path, file)
	nameVersionedImports(file)
	dir, err := filepath.Rel(root, filepath.Dir(path))
	require.NoError(t, err)
	for _, example := range doc.Examples(file) {
		name := filepath.Join(dir, "Example"+example.Name)
		if example.Play == nil {
			t.Errorf("%s uses a name from another file, or is not in an external test package", name)
			continue
		}
		var source bytes.Buffer
		require.NoError(t, format.Node(&source, positions, example.Play))
		programs = append(programs, sourceFile{name, source.String()})
	}
	return programs
}

// nameVersionedImports is for older versions of go/doc, which take "v5" for the name of package pgx.
func nameVersionedImports(file *ast.File) {
	versioned := regexp.MustCompile(`(\w+)/v\d+"$`)
	for _, spec := range file.Imports {
		if match := versioned.FindStringSubmatch(spec.Path.Value); match != nil && spec.Name == nil {
			spec.Name = &ast.Ident{NamePos: spec.Pos(), Name: match[1]}
		}
	}
}

func assertPublicImports(t *testing.T, path string, file *ast.File) {
	t.Helper()
	for _, spec := range file.Imports {
		assert.NotRegexp(t, `/internal[/"]`, spec.Path.Value, "a copy of %s cannot import this", path)
	}
}

// moduleOf returns the directory of the module that contains path.
func moduleOf(path string) string {
	dir := filepath.Dir(path)
	if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
		return dir
	}
	return moduleOf(dir)
}
