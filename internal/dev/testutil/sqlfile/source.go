package sqlfile

import (
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// gap stands for a part of a string that is not known from the package's source.
const gap = "{gap}"

var (
	looksLikeSQL = regexp.MustCompile(`\$\d+::|^[\s(]*(select|insert into|delete from|update \S+\s+set|with (recursive )?\w+ as)\s`)
	privilege    = regexp.MustCompile(`^\w+ \(\w+\)$`) // such as "select (used_by)"
	// variable matches a name in braces, which includes gap, and a verb of package fmt.
	variable = regexp.MustCompile(`\{[\w $]+\}|%(\[\d\])?[sd]`)
)

// missingSQL returns the string expressions of the package in dir that look like SQL, but are part of
// none of the statements and contain none of the omitted texts.
func missingSQL(dir string, statements []string, omitted ...string) (missing []string, err error) {
	positions := gotoken.NewFileSet()
	files, err := parsePackage(positions, dir)
	if err != nil {
		return nil, err
	}
	constants := constantsOf(files)
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n.(type) {
			case *ast.BasicLit, *ast.BinaryExpr:
			default:
				return true
			}
			text := evaluate(n.(ast.Expr), constants)
			if !looksLikeSQL.MatchString(text) || privilege.MatchString(text) {
				return true
			}
			isListed := slices.ContainsFunc(statements, func(s string) bool { return contains(s, text) })
			isOmitted := slices.ContainsFunc(omitted, func(part string) bool { return strings.Contains(text, part) })
			if !isListed && !isOmitted {
				missing = append(missing, fmt.Sprintf("%s: %.80q", positions.Position(n.Pos()), text))
			}
			return false
		})
	}
	return missing, nil
}

func parsePackage(positions *gotoken.FileSet, dir string) (files []*ast.File, err error) {
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

// constantsOf returns the expressions of the package-level constants.
func constantsOf(files []*ast.File) map[string]ast.Expr {
	constants := map[string]ast.Expr{}
	for _, file := range files {
		for _, declaration := range file.Decls {
			group, ok := declaration.(*ast.GenDecl)
			if !ok || group.Tok != gotoken.CONST {
				continue
			}
			for _, spec := range group.Specs {
				constant := spec.(*ast.ValueSpec)
				for i, value := range constant.Values {
					constants[constant.Names[i].Name] = value
				}
			}
		}
	}
	return constants
}

// evaluate returns the value of a concatenation, with a gap for whatever is not a constant string.
func evaluate(e ast.Expr, constants map[string]ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.Ident:
		if value, ok := constants[e.Name]; ok {
			return evaluate(value, constants)
		}
	case *ast.BinaryExpr:
		if e.Op == gotoken.ADD {
			return evaluate(e.X, constants) + evaluate(e.Y, constants)
		}
	}
	return gap
}

// contains reports whether the fixed parts of pattern appear in statement, in order.
func contains(statement, pattern string) bool {
	for _, part := range variable.Split(pattern, -1) {
		var found bool
		if _, statement, found = strings.Cut(statement, part); !found {
			return false
		}
	}
	return true
}
