package docs

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sourceFile is a package of one file.
type sourceFile struct {
	name string // for errors
	text string
}

// assertTypeChecks checks each file with the dependencies and the language version of a module. The compiler
// would report the same errors, but needs about a second per file to generate code.
func assertTypeChecks(t *testing.T, module string, sources ...sourceFile) {
	t.Helper()
	positions := token.NewFileSet()
	var parsed []*ast.File
	var imports []string
	for _, source := range sources {
		file, err := parser.ParseFile(positions, source.name, source.text, parser.SkipObjectResolution)
		require.NoError(t, err)
		parsed = append(parsed, file)
		for _, spec := range file.Imports {
			imports = append(imports, strings.Trim(spec.Path.Value, `"`))
		}
	}
	compiled := compiledPackages(t, module, imports)
	config := types.Config{
		GoVersion: "go" + goList(t, module, "-m", "-f", "{{.GoVersion}}"),
		Importer:  importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) }),
	}
	for _, file := range parsed {
		_, err := config.Check(file.Name.Name, positions, []*ast.File{file}, nil)
		assert.NoError(t, err)
	}
}

// compiledPackages returns the file in the build cache for each import path.
func compiledPackages(t *testing.T, module string, imports []string) map[string]string {
	t.Helper()
	args := []string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}
	if builtWithRaceDetector() {
		args = append(args, "-race") // shares the compiled dependencies with the module's own tests
	}
	compiled := map[string]string{}
	for line := range strings.SplitSeq(goList(t, module, slices.Concat(args, imports)...), "\n") {
		path, file, _ := strings.Cut(line, " ")
		compiled[path] = file
	}
	return compiled
}

func goList(t *testing.T, module string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-C", module, "-buildvcs=false"}, args...)...)
	cmd.Env = append(cmd.Environ(), "GOWORK=off")
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	require.NoError(t, err, stderr.String())
	return strings.TrimSpace(string(output))
}

func builtWithRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
