package simulation

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/ui"
)

// TestScorecard replaces the test of the same name when tools/score-release measures another version of
// the library. It audits the effects and prints the figures, but does not compare them with the accepted ones.
func TestScorecard(t *testing.T) {
	url := os.Getenv("DATABASE_URL")
	require.NotEmpty(t, url, "DATABASE_URL")
	scoreIncidents(t, url, incidents())
}

var findingLevel = regexp.MustCompile(`<li><span class="tag (critical|warning)">`)

// readLevel takes the level from the first finding of the overview, because status has no exported API.
func readLevel(ctx context.Context, pool *pgxpool.Pool, schema string) (level, error) {
	pages, err := ui.New(pool, ui.Config{Schema: schema})
	if err != nil {
		return levelOK, err
	}
	page := httptest.NewRecorder()
	pages.ServeHTTP(page, httptest.NewRequestWithContext(ctx, http.MethodGet, "/overview", nil))
	if page.Code != http.StatusOK {
		return levelOK, fmt.Errorf("the overview responds with status %d", page.Code)
	}
	if match := findingLevel.FindSubmatch(page.Body.Bytes()); match != nil {
		return level(match[1]), nil
	}
	return levelOK, nil
}
