//go:build unix

package otel_test

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/fleet"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/porttest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/util/syncutil"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/ui"
)

// situation is something that happens to one subscriber, and the finding that must name it.
type situation struct {
	subscriber string
	handler    fleet.Handler
	mayBeIdle  bool
	// fill sends what is at the broker before the first worker starts. It may be nil.
	fill func(p *fleet.Producer)
	// begin is called once the first worker runs.
	begin func(s *scene)

	code         status.Code // empty if the situation is healthy
	level        status.Level
	text, advice string // regular expressions
}

// scene is a situation in progress.
type scene struct {
	*stage
	*fleet.Producer
	spec   fleet.Spec
	worker *fleet.Process
}

func situations() []situation {
	hoursAgo := func(n time.Duration) time.Time { return time.Now().Add(-n * time.Hour) }
	return []situation{
		{subscriber: "killed", begin: func(s *scene) { s.worker.Kill() },
			code: status.NoWorkers, level: status.Critical, text: "no worker is running", advice: "out-of-memory"},
		{subscriber: outbox.Subscriber, begin: func(s *scene) { s.worker.Kill() },
			code: status.NoWorkers, level: status.Critical, text: "no dispatcher is running", advice: "out-of-memory"},
		{subscriber: "hung", handler: fleet.Hangs, begin: func(s *scene) { s.Send(1) },
			code: status.HandlerHung, level: status.Critical, text: "a handler is hung", advice: "Check what it calls"},
		{subscriber: "failing", handler: fleet.Fails, begin: func(s *scene) { s.Send(50) },
			code: status.FailureRatio, level: status.Critical, text: `messages failed \(100%\)`, advice: "pause, deploy a fix"},
		{subscriber: "overloaded", handler: fleet.Slow, begin: func(s *scene) { s.Flow(50) },
			code: status.BacklogGrowing, level: status.Warning, text: "the backlog is growing", advice: "find what slows the handler down"},
		{subscriber: "crash-loop", handler: fleet.Hangs, begin: crashRepeatedly,
			code: status.WorkerLost, level: status.Critical, text: "workers have crashed",
			advice: "out-of-memory|CrashLimit"}, // after the third crash, the status suspects the message
		{subscriber: "failing-slowly", handler: fleet.FailsSlowly, begin: func(s *scene) { s.Send(1000) },
			code: status.FailureRatio, level: status.Critical, text: `\(100%\); the (latest|most frequent) error: book payment`, advice: "pause, deploy a fix"},
		{subscriber: "old-backlog", handler: fleet.Slow, fill: func(p *fleet.Producer) { p.SendDated(3000, hoursAgo(3)) }, begin: func(s *scene) {
			// The status trusts old timestamps only in a backlog that the worker has not seen arrive.
			s.worker.Stop() // it has seen the backlog shrink
			s.Flow(5)
			s.Start(s.spec)
		}, code: status.BacklogGrowing, level: status.Critical, text: "has waited 3h", advice: "find what slows the handler down"},
		{subscriber: "misspelled", begin: func(s *scene) {
			s.worker.Stop()
			s.spec.Queue.Name += "-typo"
			s.Start(s.spec)
		}, code: status.NoWorkers, level: status.Critical, text: "cannot start.*-typo", advice: "Fix that error"},
		{subscriber: "other-topic-paused", handler: fleet.Slow, begin: func(s *scene) {
			s.run("pause", "other-topic-paused", "--topic", "refunds", "--reason", "maintenance")
			s.Flow(50)
		}, code: status.BacklogGrowing, level: status.Warning, text: "the backlog is growing", advice: "find what slows the handler down"},

		{subscriber: "idle", begin: func(*scene) {}},
		{subscriber: "burst", begin: func(s *scene) { s.SendDated(500, time.Now()) }},
		{subscriber: "small-batch", handler: fleet.Crawls, begin: func(s *scene) { s.SendDated(80, time.Now()) }},
		{subscriber: "nightly-batch", handler: fleet.Slow, begin: func(s *scene) { s.SendDated(3000, time.Now()) }},
		{subscriber: "old-topic", handler: fleet.Slow, begin: func(*scene) {}, fill: func(p *fleet.Producer) {
			// A running worker would see the backlog grow for as long as a busy machine takes to send it.
			for age := range time.Duration(50) {
				p.SendDated(40, hoursAgo(50-age))
			}
		}},
		{subscriber: "cron", mayBeIdle: true, begin: func(s *scene) { s.worker.Stop() }},
		{subscriber: "deployed", begin: func(s *scene) {
			s.Flow(10)
			s.AwaitState("running", s.Start(s.spec))
			s.worker.Stop()
		}},
	}
}

// crashRepeatedly lasts longer than any rule needs, and so sets how long the healthy situations are watched.
func crashRepeatedly(s *scene) {
	s.Send(20)
	for range 3 {
		s.worker.Kill()
		s.worker = s.Start(s.spec)
		if !syncutil.Sleep(s.test.Context(), 20*time.Second) {
			return
		}
	}
}

// stage is a set of apps with default settings, a Prometheus that scrapes one of them, the CLI and the web UI.
type stage struct {
	*fleet.Fleet
	test       *testing.T
	prometheus server
	cli        string
	pages      http.Handler
}

// run returns the output and the exit code of the CLI.
func (s *stage) run(args ...string) (string, int) {
	cmd := exec.CommandContext(s.test.Context(), s.cli, append(args, "--schema", s.Schema, "--database-url", pgtest.URL(s.test))...)
	out, _ := cmd.Output()
	return string(out), cmd.ProcessState.ExitCode()
}

func (s *stage) findings(t assert.TestingT, subscriber string) []status.Finding {
	var result struct{ Findings []status.Finding }
	out, code := s.run("status", "--json")
	assert.Equal(t, 3, code)
	assert.NoError(t, json.Unmarshal([]byte(out), &result))
	return slices.DeleteFunc(result.Findings, func(f status.Finding) bool { return f.Subscriber != subscriber })
}

// assertNamed waits for the alert, and then expects the same finding in the CLI and on both first pages.
func (s *stage) assertNamed(c situation, began time.Time) {
	t := s.test
	s.awaitFiring(fmt.Sprintf(`severity=%q, ackafter_problem=%q, ackafter_subscriber=%q`, c.level, c.code, c.subscriber), began)
	findings := s.findings(t, c.subscriber)
	i := slices.IndexFunc(findings, func(f status.Finding) bool { return f.Code == c.code })
	if !assert.GreaterOrEqual(t, i, 0, "%s: %v", c.subscriber, findings) {
		return
	}
	assert.Equal(t, c.level, findings[i].Level, c.subscriber)
	assert.Regexp(t, c.text, findings[i].Text)
	assert.Regexp(t, c.advice, findings[i].Advice)
	for _, path := range []string{"/", "/overview"} {
		assert.Regexp(t, fmt.Sprintf(`>%s</span>\s*.*<b>%s</b></a>: .*%s`, c.level, findings[i].Subject, c.text), s.page(path))
	}
}

func (s *stage) page(path string) string {
	return html.UnescapeString(assert.HTTPBody(s.pages.ServeHTTP, http.MethodGet, path, nil))
}

func (s *stage) awaitFiring(labels string, began time.Time) {
	assert.Eventually(s.test, func() bool { return s.prometheus.query(`ALERTS{alertstate="firing", `+labels+`}`) == nil },
		100*time.Second, 500*time.Millisecond, labels)
	s.test.Logf("%s: firing after %v", labels, time.Since(began).Round(time.Second))
}

func TestStatusUIAndAlertsAgree(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "prometheus")
	cli := subprocess.Build(t, "..", "./cmd/ackafter")

	for _, broker := range testmain.Variants(0, []string{"RabbitMQ", "Kafka"}) {
		t.Run(broker, func(t *testing.T) {
			s := &stage{Fleet: fleet.New(t, pgtest.New(t)), test: t, cli: cli}
			s.pages = must(ui.New(s.Pool, ui.Config{Schema: s.Schema}))
			s.play(func() *fleet.Producer {
				if broker == "Kafka" {
					return fleet.Kafka(t, kafkatest.New(t, kafkatest.Brokers(t), 1))
				}
				return fleet.RabbitMQ(t, servers.RequireShared(t, "AMQP_URL"), nil)
			})
		})
	}
}

// play runs all situations at once.
func (s *stage) play(newQueue func() *fleet.Producer) {
	t := s.test
	reporter, lonelyAddress := porttest.Address(t), porttest.Address(t)
	s.prometheus = scrapeWithPrometheus(t, reporter, lonelyAddress)
	s.Start(fleet.Spec{Listen: reporter})
	lonely := fleet.New(t, pgtest.New(t)) // no other process reports its schema
	onlyProcess := lonely.Start(fleet.Spec{Dispatch: true, Listen: lonelyAddress})
	scenes := map[string]*scene{}
	for _, c := range situations() {
		sc := &scene{stage: s, spec: fleet.Spec{Dispatch: true}}
		if c.subscriber != outbox.Subscriber {
			sc.Producer = newQueue()
			sc.spec = fleet.Spec{Subscriber: c.subscriber, Queue: sc.Queue, Handler: c.handler, MayBeIdle: c.mayBeIdle}
		}
		if c.fill != nil {
			c.fill(sc.Producer)
		}
		sc.worker = s.Start(sc.spec)
		scenes[c.subscriber] = sc
	}
	for _, sc := range scenes {
		s.AwaitState("running", sc.worker)
	}
	s.prometheus.await(`count(ackafter_status_readable == 1) == 2 and on () absent(ALERTS{alertstate="firing"})`)
	out, code := s.run("status")
	require.Zero(t, code, out)

	began := time.Now()
	var running sync.WaitGroup
	for _, c := range situations() {
		running.Go(func() { c.begin(scenes[c.subscriber]) })
		if c.code != "" {
			running.Go(func() { s.assertNamed(c, began) })
		}
	}
	onlyProcess.Kill()
	s.awaitFiring(fmt.Sprintf(`alertname="AckafterServiceDown", ackafter_schema=%q`, lonely.Schema), began)
	running.Wait()

	overview := s.page("/overview")
	for _, c := range situations() {
		if c.code == "" {
			assert.Empty(t, s.findings(t, c.subscriber))
			assert.NotContains(t, overview, "<b>"+c.subscriber+"</b>")
			assert.NoError(t, s.prometheus.query(fmt.Sprintf(`absent(count_over_time(ALERTS{severity="critical", ackafter_subscriber=%q}[1h]))`, c.subscriber)), c.subscriber)
		}
	}
	out, _ = s.run("check")
	require.Regexp(t, `(?m)^note.*killed: no worker is running`, out)
	require.NotRegexp(t, `(?m)^problem +status`, out)
	out, _ = s.run("status")
	t.Log("\n" + out)
}

func TestEveryAlertHasARunbookEntry(t *testing.T) {
	t.Parallel()
	runbook := string(must(os.ReadFile("../docs/operating.md")))
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(must(os.ReadFile("monitoring/alerts.yml")), -1) {
		require.Contains(t, runbook, "| `"+string(alert[1])+"` |")
	}
}
