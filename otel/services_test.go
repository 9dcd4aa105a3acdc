//go:build unix

package otel_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/fleet"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/migrations"
)

// service is one process with a database of its own, and the default schema.
type service struct {
	address  string
	database *faultproxy.Proxy
	process  *fleet.Process
}

func startService(t *testing.T, f *fleet.Fleet) service {
	direct := exampletest.Database(t, pgtest.URL(t))
	pool := pgtest.Pool(t, direct)
	defer pool.Close()
	require.NoError(t, migrations.Apply(t.Context(), pool, migrations.Config{}))
	database, url := faultproxy.InFrontOf(t, direct)
	address := porttest.Address(t)
	process := f.Start(fleet.Spec{Dispatch: true, Listen: address, DatabaseURL: url, Schema: "ackafter"})
	return service{address: address, database: database, process: process}
}

func TestHealthyServiceHidesNoOther(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "prometheus")
	type roles struct{ failing, healthy string }
	for _, jobs := range testmain.Variants(0, []roles{{"shop", "mail"}, {"mail", "shop"}}) {
		t.Run(jobs.failing, func(t *testing.T) {
			t.Parallel()
			f := fleet.New(t, pgtest.New(t))
			failing := startService(t, f)
			healthy := startService(t, f)
			s := scrapeJobs(t, map[string][]string{jobs.failing: {failing.address}, jobs.healthy: {healthy.address}})
			s.await(`count(ackafter_status_readable{ackafter_schema="ackafter"} == 1) == 2`)
			s.await(levelQuery(t, ".*") + " == 0")

			requirePage := func(alert string) {
				began := time.Now()
				firing := fmt.Sprintf(`ALERTS{alertstate="firing", severity="critical", alertname=%q, job=%q}`, alert, jobs.failing)
				require.Eventually(t, func() bool { return s.query(firing) == nil }, 4*time.Minute, 500*time.Millisecond, firing)
				t.Logf("%s: firing after %v", alert, time.Since(began).Round(time.Second))
				s.await(levelQuery(t, ".*") + " == 2")
				s.await(levelQuery(t, jobs.healthy) + " == 0")
				require.NoError(t, s.query(fmt.Sprintf(`absent(count_over_time(ALERTS{alertstate="firing", job!=%q}[1h]))`, jobs.failing)))
			}
			failing.database.Refuse()
			failing.database.Cut()
			requirePage("AckafterTablesUnreadable")
			failing.process.Kill()
			requirePage("AckafterServiceDown")
		})
	}
}

func TestRulesAndPanelsGroupByService(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"monitoring/alerts.yml", "monitoring/dashboard.json"} {
		groupings := regexp.MustCompile(`by \(.*?\)`).FindAllString(string(must(os.ReadFile(file))), -1)
		require.NotEmpty(t, groupings, file)
		for _, grouping := range groupings {
			assert.Regexp(t, `\bjob\b`, grouping, file)
		}
	}
}

func TestManualsRuleForTheLastSuccess(t *testing.T) {
	t.Parallel()
	block := regexp.MustCompile("```promql\n(.*last_success.*)\n").FindSubmatch(must(os.ReadFile("README.md")))
	require.NotNil(t, block)
	rule := func(job, subscriber string) string {
		return strings.NewReplacer("shop", job, "billing", subscriber).Replace(string(block[1]))
	}
	s := startPrometheus(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		for subscriber, age := range map[string]time.Duration{"busy": time.Minute, "stuck": time.Hour} {
			fmt.Fprintf(w, "ackafter_last_success_timestamp_seconds{ackafter_subscriber=%q} %d\n", subscriber, time.Now().Add(-age).Unix())
		}
	}))
	s.await("count(ackafter_last_success_timestamp_seconds) == 2")
	s.await("absent(" + rule("worker", "busy") + ")")
	s.await(rule("worker", "stuck"))
	s.await(rule("worker", "never-succeeded"))
	s.await(rule("another", "busy"))
}
