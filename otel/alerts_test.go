package otel_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// The timelines of package internal/operator/status check how soon a finding appears.
func TestAlertsFirePromptly(t *testing.T) {
	t.Parallel()
	testRules(t, "testdata/prompt_alerts.yml", "RULES", strconv.Quote(must(filepath.Abs("monitoring/alerts.yml"))))
}

func TestAlertsAtUsualScrapeIntervals(t *testing.T) {
	t.Parallel()
	const file = "testdata/scraped_alerts.yml"
	for _, interval := range []time.Duration{15 * time.Second, time.Minute} {
		t.Run(interval.String(), func(t *testing.T) {
			t.Parallel()
			texts := []string{"RULES", strconv.Quote(must(filepath.Abs("monitoring/alerts.yml"))), "INTERVAL", interval.String()}
			for _, match := range regexp.MustCompile(`<(\d\w+)>`).FindAllStringSubmatch(string(must(os.ReadFile(file))), -1) {
				scrapes := must(time.ParseDuration(match[1])) / interval
				texts = append(texts, match[0], strconv.Itoa(int(scrapes)))
			}
			testRules(t, file, texts...)
		})
	}
}
