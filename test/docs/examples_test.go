package docs

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// pkg.go.dev shows an example as a program, with the declarations that it uses from its own file. It omits the
// unused variables of a group but keeps their imports, so declare those separately if an import is "not used".
func TestExamplesCompileOutsideTheirPackages(t *testing.T) {
	t.Parallel()
	modules := map[string][]exampleProgram{}
	for path, text := range files(t, "_test.go") {
		if strings.Contains(text, "\nfunc Example") {
			module := moduleOf(path)
			modules[module] = append(modules[module], examplePrograms(t, path)...)
		}
	}
	require.NotEmpty(t, modules)
	for module, programs := range modules {
		assertProgramsCompile(t, module, programs)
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

type exampleProgram struct {
	name   string // such as inbox/ExampleOnce
	source []byte
}

// examplePrograms returns the examples of a test file as pkg.go.dev shows them.
func examplePrograms(t *testing.T, path string) (programs []exampleProgram) {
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
		programs = append(programs, exampleProgram{name, source.Bytes()})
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

// assertProgramsCompile compiles each program as a package of its own, with the module's dependencies. It
// does not link. An overlay leaves the checkout unchanged, and gives the build cache the same paths in every run.
func assertProgramsCompile(t *testing.T, module string, programs []exampleProgram) {
	t.Helper()
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	args := []string{"list", "-C", module, "-export", "-f", "{{/* only errors */}}", "-buildvcs=false", "-overlay", overlay}
	if builtWithRaceDetector() {
		args = append(args, "-race") // shares the compiled dependencies with the module's own tests
	}
	replace := map[string]string{}
	for _, program := range programs {
		file := filepath.Join(t.TempDir(), "main.go")
		require.NoError(t, os.WriteFile(file, program.source, 0o600))
		dir := "./pasted/" + program.name
		replace[dir+"/main.go"] = file
		args = append(args, dir)
	}
	encoded, err := json.Marshal(struct{ Replace map[string]string }{replace})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, encoded, 0o600))

	output, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	assert.NoError(t, err, "%s", output)
}

func builtWithRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
