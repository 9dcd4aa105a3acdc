package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// markerParsers are the files that decode the states in stored error texts, each with the name of its package.
const markerParsers = "steps/last_error.go steprow/unsettled.go inboxlink/marker.go replay/replay.go checkpoint/rewind.go failedrow/sql.go"

var (
	searchForMarker = regexp.MustCompile(`^strings\.\w+\(.*\b(UncertainText|ErrUncertain|MisfitText|ShapeText|EnteredNote|StrictNote|StepError|` +
		`WriteInStep|lastError|NoID|InKey|InMessageID|Identified|EarlyPrefix|ConfirmCommand)\b`)
	searchInSQL = regexp.MustCompile(`(strpos|starts_with)\(error,|\berror (not )?like`)
)

func TestOnlyTheirParsersSearchStoredErrors(t *testing.T) {
	t.Parallel()
	for _, file := range productFiles(t) {
		if matches(markerParsers, path.Join(path.Base(path.Dir(file)), path.Base(file))) {
			continue
		}
		positions := token.NewFileSet()
		syntax, err := parser.ParseFile(positions, filepath.Join(root, file), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(syntax) {
			if found := searchOfError(node); found != "" {
				t.Errorf("%s:%d has %q: use one of %s", file, positions.Position(node.Pos()).Line, found, markerParsers)
			}
		}
	}
}

func searchOfError(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		return searchInSQL.FindString(node.Value)
	case *ast.CallExpr:
		return searchForMarker.FindString(types.ExprString(node))
	}
	return ""
}
