package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// beParent makes the test binary run a long drill.
const beParent = "ACKAFTER_TEST_PARENT"

func TestNoWorkerOutlivesItsParent(t *testing.T) {
	t.Parallel()
	databaseURL := pgtest.URL(t)
	servers.RequireShared(t, "AMQP_URL")
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), beParent+"=1")
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	// The workers inherit this pipe, so it closes when the last one exits.
	inherited, stderr, err := os.Pipe()
	require.NoError(t, err)
	cmd.Stderr = stderr
	require.NoError(t, cmd.Start())
	require.NoError(t, stderr.Close())
	require.NoError(t, inherited.SetReadDeadline(time.Now().Add(time.Minute)))

	lines := bufio.NewScanner(stdout)
	require.True(t, lines.Scan(), "the first line names the queue")
	name := regexp.MustCompile(`drill_\w+`).FindString(lines.Text())
	defer removeLeftovers(t, databaseURL, name)
	atWork := regexp.MustCompile(`killed [1-9]`)
	for lines.Scan() && !atWork.MatchString(lines.Text()) {
		continue
	}
	require.NoError(t, cmd.Process.Kill())

	printed, err := io.ReadAll(inherited)
	require.NoError(t, err, "a worker lives; they have printed %s", printed)
	_ = cmd.Wait() // killed
}

// removeLeftovers cleans up after a killed parent.
func removeLeftovers(t *testing.T, databaseURL, name string) {
	t.Helper()
	pool := pgtest.Pool(t, databaseURL)
	defer pool.Close()
	_, err := pool.Exec(context.Background(), "drop schema if exists "+name+" cascade")
	require.NoError(t, err)
	url, err := servers.AMQPURL()
	servers.Require(t, err)
	conn, err := amqp.Dial(url)
	require.NoError(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(t, err)
	_, err = ch.QueueDelete(name, false, false, false)
	require.NoError(t, err)
}
