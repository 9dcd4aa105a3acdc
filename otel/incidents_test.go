//go:build unix

package otel_test

import (
	"fmt"
	"html"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/testutil/fleet"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/porttest"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/ui"
)

// stage is a set of apps with default settings, a Prometheus that scrapes them, the CLI and the web UI.
type stage struct {
	*fleet.Fleet
	t          *testing.T
	prometheus server
	addresses  []string // that Prometheus scrapes, and no process has taken
	cli        string
	pages      http.Handler
}

func newStage(t *testing.T, cli string) *stage {
	s := &stage{Fleet: fleet.New(t, pgtest.New(t)), t: t, cli: cli}
	s.pages = must(ui.New(s.Pool, ui.Config{Schema: s.Schema}))
	for range 9 {
		s.addresses = append(s.addresses, porttest.Address(t))
	}
	s.prometheus = scrapeWithPrometheus(t, s.addresses...)
	return s
}

// in starts a process in f that Prometheus scrapes.
func (s *stage) in(f *fleet.Fleet, spec fleet.Spec) *fleet.Process {
	spec.Listen = s.addresses[0]
	s.addresses = s.addresses[1:]
	return f.Start(spec)
}

func (s *stage) start(subscriber string, p *fleet.Producer, handler fleet.Handler) *fleet.Process {
	return s.in(s.Fleet, fleet.Spec{Subscriber: subscriber, Queue: p.Queue, Handler: handler})
}

// run returns the output and the exit code of the CLI.
func (s *stage) run(command string) (string, int) {
	cmd := exec.CommandContext(s.t.Context(), s.cli, command, "--schema", s.Schema, "--database-url", pgtest.URL(s.t))
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

type incident struct{ subscriber, subject, text, alert string }

// requireNamed waits for the alert, and then requires the finding in the CLI and on both first screens.
func (s *stage) requireNamed(i incident, began time.Time) {
	s.requireFiring(fmt.Sprintf(`alertname=%q, ackafter_subscriber=%q`, i.alert, i.subscriber), began)
	out, code := s.run("status")
	assert.Equal(s.t, 3, code)
	assert.Regexp(s.t, `CRITICAL +`+i.subject+`: `+i.text, out)
	for _, path := range []string{"/", "/overview"} {
		assert.Regexp(s.t, `<b>`+i.subject+`</b></a>: `+i.text, html.UnescapeString(assert.HTTPBody(s.pages.ServeHTTP, http.MethodGet, path, nil)))
	}
}

func (s *stage) requireFiring(labels string, began time.Time) {
	assert.Eventually(s.t, func() bool { return s.prometheus.query(`ALERTS{alertstate="firing", `+labels+`}`) == nil },
		90*time.Second, 250*time.Millisecond, labels)
	s.t.Logf("%s: firing after %v", labels, time.Since(began).Round(time.Second))
	if testmain.Full() { // other runs share the machine
		assert.Less(s.t, time.Since(began), 30*time.Second, labels)
	}
}

func TestIncidentsAreNamedAndAlerted(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "prometheus")
	cli := filepath.Join(t.TempDir(), "ackafter")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-C", "..", "-ldflags=-w", "-o", cli, "./cmd/ackafter").CombinedOutput()
	require.NoError(t, err, "%s", out)

	for _, broker := range testmain.Variants(0, []string{"RabbitMQ", "Kafka"}) {
		t.Run(broker, func(t *testing.T) {
			stageIncidents(newStage(t, cli), func() *fleet.Producer {
				if broker == "Kafka" {
					return fleet.Kafka(t, kafkatest.New(t, kafkatest.Brokers(t), 2))
				}
				return fleet.RabbitMQ(t, servers.RequireShared(t, "AMQP_URL"), nil)
			})
		})
	}
}

func stageIncidents(s *stage, newQueue func() *fleet.Producer) {
	hung, failing, slow, deployed := newQueue(), newQueue(), newQueue(), newQueue()
	killed := s.start("killed", newQueue(), fleet.Books)
	dispatcher := s.in(s.Fleet, fleet.Spec{Dispatch: true})
	old := s.start("deployed", deployed, fleet.Books)
	s.AwaitState("running", killed, dispatcher, old, s.start("idle", newQueue(), fleet.Books),
		s.start("hung", hung, fleet.Hangs), s.start("failing", failing, fleet.Fails), s.start("slow", slow, fleet.Slow))
	// No other process reports the schema of this one.
	lonely := fleet.New(s.t, pgtest.New(s.t))
	onlyProcess := s.in(lonely, fleet.Spec{Dispatch: true})
	s.prometheus.await(`count(ackafter_status_readable == 1) == 8 and on () absent(ALERTS{alertstate="firing"})`)
	out, code := s.run("status")
	require.Zero(s.t, code, out)

	began := time.Now()
	killed.Kill()
	dispatcher.Kill()
	onlyProcess.Kill()
	hung.Send(1)
	failing.Send(50)
	slow.Flow(50)
	stopDeployed := deployed.Flow(10)

	var checks sync.WaitGroup
	defer checks.Wait()
	for _, i := range []incident{
		{"hung", "hung", "a handler is hung", "AckafterHandlerHung"},
		{"killed", "killed", "no worker is running", "AckafterNoWorkers"},
		{"failing", "failing", `\d+ of the last \d+ messages failed \(100%\)`, "AckafterFailureRatioHigh"},
		{outbox.Subscriber, "outbox", "no dispatcher is running", "AckafterNoWorkers"},
		{"slow", "slow", "the backlog is growing", "AckafterBacklogGrowing"},
	} {
		checks.Go(func() { s.requireNamed(i, began) })
	}
	checks.Go(func() {
		s.requireFiring(fmt.Sprintf(`alertname="AckafterServiceDown", ackafter_schema=%q`, lonely.Schema), began)
	})
	s.AwaitState("running", s.start("deployed", deployed, fleet.Books))
	old.Stop()
	checks.Wait()

	stopDeployed()
	s.AwaitBooked("deployed", deployed.Sent())
	s.prometheus.await(`ackafter_backlog{ackafter_subscriber="slow"} > 100`)
	s.prometheus.await(`absent(count_over_time(ALERTS{alertstate="firing", ackafter_subscriber=~"idle|deployed"}[1h]))`)
	s.prometheus.await(`absent(count_over_time(ackafter_problem{ackafter_subscriber=~"idle|deployed"}[1h]))`)
	out, code = s.run("check")
	require.Equal(s.t, 3, code)
	require.Regexp(s.t, `(?m)^problem.*killed: no worker is running`, out)
	out, _ = s.run("status")
	s.t.Log("\n" + out)
}

func TestEveryAlertHasARunbookEntry(t *testing.T) {
	t.Parallel()
	runbook := string(must(os.ReadFile("../docs/operating.md")))
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(must(os.ReadFile("monitoring/alerts.yml")), -1) {
		require.Contains(t, runbook, "| `"+string(alert[1])+"` |")
	}
}
