package e2e

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	matrixPage  = "../../docs/contributing/rules.md"
	matrixBegin = "<!-- begin generated: go generate ./test/e2e -->\n"
	matrixEnd   = "<!-- end generated -->\n"
)

var writeMatrix = flag.Bool("write", false, "write the crash matrix into "+matrixPage)

// The matrix in the documentation matches the tests.
func TestCrashMatrixPage(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile(matrixPage)
	require.NoError(t, err)
	before, rest, found := strings.Cut(string(data), matrixBegin)
	require.True(t, found)
	old, after, found := strings.Cut(rest, matrixEnd)
	require.True(t, found)
	if *writeMatrix {
		require.NoError(t, os.WriteFile(matrixPage, []byte(before+matrixBegin+crashMatrix()+matrixEnd+after), 0o644))
		return
	}
	require.Equal(t, crashMatrix(), old, "run: go generate ./test/e2e")
}

// crashMatrix renders the matrix, with each cell's outcome and test name.
func crashMatrix() string {
	var b strings.Builder
	b.WriteString("| |")
	for _, column := range crashColumns {
		fmt.Fprintf(&b, " %s |", column.title)
	}
	b.WriteString("\n|" + strings.Repeat("---|", 1+len(crashColumns)) + "\n")
	for i, row := range crashRows {
		fmt.Fprintf(&b, "| %d %s |", i+1, row.title)
		for _, column := range crashColumns {
			fmt.Fprintf(&b, " %s<br>`%s/%d` |", column.becomes[i], column.name, i+1)
		}
		b.WriteString("\n")
	}
	return b.String()
}
