package simulation

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestScorecard replaces the test of the same name when tools/score-release measures another version of
// the library. It audits the effects and prints the figures, but does not compare them with the accepted ones.
func TestScorecard(t *testing.T) {
	url := os.Getenv("DATABASE_URL")
	require.NotEmpty(t, url, "DATABASE_URL")
	scoreIncidents(t, url, incidents())
}
