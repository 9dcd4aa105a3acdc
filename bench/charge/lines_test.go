package charge

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestComparisonHasTheLinesOfEachVersion(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/peers.md")
	require.NoError(t, err)
	codeLine := regexp.MustCompile(`(?m)^\t*[^\s/]`)
	for _, file := range []string{"with_ackafter.go", "with_river.go", "with_dbos.go"} {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		_, afterImports, _ := strings.Cut(string(source), "\n)\n")
		require.Contains(t, string(page), fmt.Sprintf("[%d](../bench/charge/%s)", len(codeLine.FindAllString(afterImports, -1)), file))
	}
}
