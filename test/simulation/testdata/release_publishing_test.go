package simulation

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPublishingScorecard is like TestScorecard in release_test.go.
func TestPublishingScorecard(t *testing.T) {
	url := os.Getenv("DATABASE_URL")
	require.NotEmpty(t, url, "DATABASE_URL")
	scorePublishing(t, url, publishingIncidents())
}
