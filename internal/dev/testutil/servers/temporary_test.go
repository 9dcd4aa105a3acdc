//go:build linux

package servers

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// childVariable marks the process of plainChild.
const childVariable = "ACKAFTER_TEST_PLAIN_CHILD"

// plainChild returns a command that runs the named test as a plain go test, in a clone without servers.
func plainChild(t *testing.T, test string) *exec.Cmd {
	t.Helper()
	root, err := checkout.Root(".")
	require.NoError(t, err)
	cmd := subprocess.Self(t, childVariable+"="+t.TempDir(),
		"DATABASE_URL=", "CI=", "MAKELEVEL=", "ACKAFTER_ALL=", "ACKAFTER_FULL=", "ACKAFTER_FSYNC=")
	cmd.Args = []string{cmd.Path, "-test.v", "-test.run=^" + test + "$"}
	cmd.Dir = t.TempDir()
	for _, name := range []string{"go.mod", "examples"} {
		require.NoError(t, os.Symlink(filepath.Join(root, name), filepath.Join(cmd.Dir, name)))
	}
	return cmd
}

func TestKilledTestLeavesNoServerAndNoData(t *testing.T) {
	if dir := os.Getenv(childVariable); dir != "" {
		useServersUntilKilled(t, dir)
		return
	}
	needServers(t)
	t.Parallel()
	_, err := embeddedPrograms() // compiles and downloads before the timeout starts
	require.NoError(t, err)
	child := subprocess.Start(t, plainChild(t, t.Name()))
	child.AwaitOutput("the shared server has started")
	child.AwaitOutput("waiting for the kill")
	started := regexp.MustCompile(`server (\S+) in (.+)`).FindAllStringSubmatch(child.Output(), -1)
	require.Len(t, started, 2)

	child.Kill()

	for _, server := range started {
		poll.Until(t, "the removal of the "+server[0], func() bool {
			_, err := os.Stat(server[2])
			return os.IsNotExist(err) && PingPostgreSQL(t.Context(), server[1]) != nil
		})
	}
}

func useServersUntilKilled(t *testing.T, dir string) {
	shared := RequireShared(t, databaseVariable)
	require.Equal(t, shared, os.Getenv(databaseVariable), "child processes must find the same server")
	fmt.Println("the shared server has started")
	runtime.GC() // must not close the server's input
	private := startPostgreSQL(t.Context(), t, dir, PostgreSQLConfig{})
	for _, url := range []string{shared, private.URL()} {
		conn, err := pgx.Connect(t.Context(), url)
		require.NoError(t, err)
		var data, durable string
		require.NoError(t, conn.QueryRow(t.Context(), `select current_setting('data_directory'), current_setting('fsync')`).Scan(&data, &durable))
		require.Equal(t, "off", durable)
		fmt.Println("server", url, "in", data)
	}
	fmt.Println("waiting for the kill")
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func TestOutcomeWhenNoServerCanStart(t *testing.T) {
	if dir := os.Getenv(childVariable); dir != "" {
		t.Run("PostgreSQL", func(t *testing.T) { RequireShared(t, databaseVariable) })
		t.Run("RabbitMQ", func(t *testing.T) { RequireProgram(t, "rabbitmq-server") })
		return
	}
	t.Parallel()
	for _, c := range []struct {
		flags, env []string
		want       string
	}{
		{want: `executable file not found.*Set DATABASE_URL.*FAIL: \w+/PostgreSQL`},
		{want: `make test-all runs it.*SKIP: \w+/RabbitMQ`},
		{flags: []string{"-test.short"}, want: `SKIP: \w+/PostgreSQL`},
		{env: []string{"CI=true"}, want: `DATABASE_URL is not set.*FAIL: \w+/PostgreSQL.*FAIL: \w+/RabbitMQ`},
		{env: []string{"MAKELEVEL=1"}, want: `rabbitmq-server is not installed`},
		{env: []string{"ACKAFTER_ALL=1"}, want: `rabbitmq-server is not installed`},
	} {
		cmd := plainChild(t, t.Name())
		cmd.Args = append(cmd.Args, c.flags...)
		cmd.Env = append(cmd.Env, "PATH=") // hides go and Erlang
		cmd.Env = append(cmd.Env, c.env...)
		output, _ := cmd.CombinedOutput() // the output has the result of each subtest
		require.Regexp(t, "(?s)"+c.want, string(output), "%v %v", c.flags, c.env)
	}
}
