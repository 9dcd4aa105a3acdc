// Package testsource finds the code that each test of a package can run, so that a tool can tell what a test depends on.
package testsource

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// testName matches the functions that go test -run selects, and TestMain.
var testName = regexp.MustCompile(`^(Test|Example|Fuzz)($|[^a-z])`)

// declaration is a top-level function, type, constant or variable.
type declaration struct {
	text     string
	mentions []string // every identifier in text
}

// index holds declarations by name. A method is listed under its type.
type index map[string][]declaration

// ByTest returns each test of the given Go files, with the text of all declarations in those files that it can reach.
// That includes whatever TestMain and init reach. Names are not resolved, so the text can have too much. The files are
// contents by name, and the error is that of a file that does not parse.
func ByTest(files map[string]string) (map[string]string, error) {
	declared := index{}
	var tests []string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		parsed, err := parser.ParseFile(token.NewFileSet(), name, files[name], parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range parsed.Decls {
			for owner, node := range parts(decl) {
				text := files[name][node.Pos()-parsed.FileStart : node.End()-parsed.FileStart]
				declared[owner] = append(declared[owner], declaration{text, identifiers(node)})
			}
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name != "TestMain" && testName.MatchString(f.Name.Name) {
				tests = append(tests, f.Name.Name)
			}
		}
	}
	sources := map[string]string{}
	for _, test := range tests {
		sources[test] = declared.reach(test, "TestMain", "init")
	}
	return sources, nil
}

// parts returns the code of decl by the names that lead to it.
func parts(decl ast.Decl) map[string]ast.Node {
	if f, ok := decl.(*ast.FuncDecl); ok {
		if f.Recv != nil {
			return map[string]ast.Node{identifiers(f.Recv.List[0].Type)[0]: f}
		}
		return map[string]ast.Node{f.Name.Name: f}
	}
	byName := map[string]ast.Node{}
	for _, spec := range decl.(*ast.GenDecl).Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			byName[spec.Name.Name] = spec
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				byName[name.Name] = spec
			}
		}
	}
	return byName
}

func identifiers(node ast.Node) (names []string) {
	for n := range ast.Preorder(node) {
		if id, ok := n.(*ast.Ident); ok && id.Name != "_" {
			names = append(names, id.Name)
		}
	}
	return names
}

// reach returns the text of the named declarations, and of all that those mention.
func (declared index) reach(names ...string) string {
	var text strings.Builder
	seen := map[string]bool{}
	for i := 0; i < len(names); i++ {
		name := names[i]
		if seen[name] {
			continue
		}
		seen[name] = true
		for _, d := range declared[name] {
			text.WriteString(d.text + "\n")
			names = append(names, d.mentions...)
		}
	}
	return text.String()
}
