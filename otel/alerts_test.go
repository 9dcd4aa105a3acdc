package otel_test

import (
	"path/filepath"
	"strconv"
	"testing"
)

// The timelines of package internal/status check how soon a finding appears.
func TestAlertsFirePromptly(t *testing.T) {
	t.Parallel()
	testRules(t, "testdata/prompt_alerts.yml", "RULES", strconv.Quote(must(filepath.Abs("monitoring/alerts.yml"))))
}
