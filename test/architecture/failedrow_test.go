package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// stateOwners may spell out the states of failed_messages, and use the markers in its column error.
const stateOwners = "internal/retry/failedrow internal/retry/inboxlink"

var stateInSQL = regexp.MustCompile(`'behind'|reason (=|<>|in|not in) \(?'|next_attempt_at is (not )?null|unfinished > 0|waiting for a dependency: `)

func TestOnlyFailedrowSpellsOutStates(t *testing.T) {
	t.Parallel()
	for _, file := range productFiles(t) {
		if matches(stateOwners, path.Dir(file)) {
			continue
		}
		positions := token.NewFileSet()
		syntax, err := parser.ParseFile(positions, filepath.Join(root, file), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for node := range ast.Preorder(syntax) {
			if found := spelledOutState(node); found != "" {
				t.Errorf("%s:%d has %q: use internal/retry/failedrow", file, positions.Position(node.Pos()).Line, found)
			}
		}
	}
}

func spelledOutState(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		return stateInSQL.FindString(node.Value)
	case *ast.Ident:
		if node.Name == "DependencyPrefix" || node.Name == "PostponedDependencyPrefix" {
			return node.Name
		}
	}
	return ""
}
