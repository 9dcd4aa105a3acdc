//go:build unix

package docs

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// The commands in the broker guides must work as written. They run in a copy of the checkout, where
// "make services" adopts this test's servers and "make services-down" has nothing to stop.
func TestBrokerGuideCommands(t *testing.T) {
	t.Parallel()
	databaseURL := pgtest.URL(t)
	amqpURL, err := servers.AMQPURL()
	servers.Require(t, err)
	servers.RequireProgram(t, "git")
	servers.RequireProgram(t, "tar")
	servers.RequireProgram(t, "make")
	servers.RequireProgram(t, "psql")
	checkout := copyCheckout(t)
	shell{t, checkout}.compile("make bin/services; go list -export ./cmd/ackafter ./examples/publish ./examples/kafka-worker ./examples/rabbitmq-worker")
	environment := []string{"AMQP_URL=" + amqpURL, "KAFKA_BROKERS=" + strings.Join(kafkatest.Brokers(t), ",")}

	for _, try := range []struct {
		page, heading string
		worker        string // the command to stop with Ctrl-C
		see           []string
	}{
		{"examples/kafka-worker/README.md", "Try it", "go run ./examples/kafka-worker\n", []string{"partitions assigned", "consumer stopped", "     250\n(1 row)"}},
		{"examples/rabbitmq-worker/README.md", "Try it", "go run ./examples/rabbitmq-worker\n", []string{"consumer started", "consumer stopped", "     250\n(1 row)"}},
	} {
		t.Run(try.page, func(t *testing.T) { // one after the other: they share the copy
			start, rest := commands(t, try.page, try.heading)
			database := exampletest.Database(t, databaseURL)
			sh := shell{t: t, directory: checkout}
			sh.run(start, append(environment, "DATABASE_URL="+database)...).wait()
			require.Equal(t, 1, strings.Count(rest, try.worker))
			ends := strings.TrimSuffix(try.worker, "\n") + " || true\n" // "go run" fails after Ctrl-C, whatever the program does
			rest = strings.Replace(rest, try.worker, ends, 1)
			name := "ackafter-test-" + rand.Text()
			script := sh.run(rest, "TOPIC="+name, "GROUP="+name, "QUEUE="+name, "SUBSCRIBER="+name, "HTTP_ADDR=127.0.0.1:0")
			script.awaitCompiled(try.see[0])
			script.interruptOnce(func() bool { return booked(t, database) })
			output := script.wait()
			for _, see := range try.see {
				require.Contains(t, output, see)
			}
		})
	}
}

// commands returns the first shell block below a heading: its first line, which
// has to start the servers, and the others.
func commands(t *testing.T, page, heading string) (start, rest string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, page))
	require.NoError(t, err)
	found := regexp.MustCompile("(?s)\n## " + heading + "\n.*?\n```sh\n(.*?)```").FindSubmatch(text)
	require.NotNil(t, found, page)
	start, rest, _ = strings.Cut(string(found[1]), "\n")
	require.Equal(t, "make services", start)
	return start, rest
}

// copyCheckout copies the working tree, excluding ignored files.
func copyCheckout(t *testing.T) string {
	t.Helper()
	to := t.TempDir()
	sh := shell{t: t, directory: root}
	sh.run(`git ls-files -z --cached --others --exclude-standard | tar --null --files-from=- --create | tar --extract --directory="$TO"`,
		"TO="+to).wait()
	return to
}

// booked reports whether a payment has been applied.
func booked(t *testing.T, databaseURL string) (yes bool) {
	pool, err := pgxpool.New(t.Context(), databaseURL)
	require.NoError(t, err)
	defer pool.Close()
	err = pool.QueryRow(t.Context(), "select balance > 0 from accounts").Scan(&yes)
	return err == nil && yes
}

// shell runs commands in a directory, without the servers of this test.
type shell struct {
	t         *testing.T
	directory string
}

// script is a running block of commands.
type script struct {
	*subprocess.Process
	t *testing.T
}

func (s shell) run(commands string, environment ...string) *script {
	s.t.Helper()
	cmd := exec.Command(servers.RequireProgram(s.t, "bash"), "-e", "-o", "pipefail", "-c", commands)
	cmd.Dir = s.directory
	cmd.Stdin = strings.NewReader("")
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); name != "DATABASE_URL" && name != "AMQP_URL" && name != "KAFKA_BROKERS" {
			cmd.Env = append(cmd.Env, v)
		}
	}
	cmd.Env = append(cmd.Env, environment...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // as a terminal does
	return &script{subprocess.Start(s.t, cmd), s.t}
}

// compile runs commands without a timeout, because an empty build cache can take minutes.
func (s shell) compile(commands string, environment ...string) {
	s.t.Helper()
	c := s.run(commands, environment...)
	<-c.Exited()
	c.wait()
}

// build compiles the source of a program, and returns the program's path.
func (s shell) build(source string) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "main.go")
	require.NoError(s.t, os.WriteFile(file, []byte(source), 0o600))
	return subprocess.Build(s.t, s.directory, file)
}

// awaitCompiled waits for the output of commands that first download and compile a program, which can take minutes.
func (c *script) awaitCompiled(output string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		select {
		case <-c.Exited():
			return true
		default:
			return strings.Contains(c.Output(), output)
		}
	}, 8*time.Minute, 100*time.Millisecond)
	require.Contains(c.t, c.Output(), output)
}

// interruptOnce sends SIGINT as soon as happened returns true.
func (c *script) interruptOnce(happened func() bool) {
	c.t.Helper()
	c.Await("the effect of the commands", happened)
	c.Signal(syscall.SIGINT)
}

// wait returns the output of commands that have succeeded.
func (c *script) wait() string {
	c.t.Helper()
	require.NoError(c.t, c.Wait())
	return c.Output()
}
