package main

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// TestMain lets the test binary also act as a worker or parent process.
func TestMain(m *testing.M) {
	if drill.IsWorker() {
		os.Exit(drill.WorkerMain())
	}
	testmain.Need("DATABASE_URL", "AMQP_URL")
	if os.Getenv(beParent) != "" {
		os.Exit(parentMain(context.Background(), []string{"-messages", "100000", "-kills", "1000"}, os.Stdout, os.Stderr))
	}
	testmain.LeaveToMake()
	goleak.VerifyTestMain(m)
}

// drillFor runs the program, and returns its exit code, last line and full output.
func drillFor(t *testing.T, args ...string) (code int, last, all string) {
	t.Helper()
	pgtest.URL(t)
	servers.RequireShared(t, "AMQP_URL")
	var out bytes.Buffer
	code = parentMain(t.Context(), args, &out, &out)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return code, lines[len(lines)-1], out.String()
}

func TestWithTheInboxEveryOrderTakesEffectOnce(t *testing.T) {
	t.Parallel()
	code, last, all := drillFor(t, "-messages", "300", "-kills", "4", "-producer-duplicates", "10%")
	require.Equal(t, exitClean, code, all)
	require.Regexp(t, `^audit: sent=300 delivered=[3-9]\d\d duplicates=[1-9]\d* effects=300 lost=0 doubled=0 balanced=yes$`, last, all)
	require.Contains(t, all, "killed 4 of 4, 2 between commit and acknowledgement")
}

func TestEmbeddedInALoop(t *testing.T) {
	t.Parallel()
	for _, embed := range []string{drill.EmbedOnce, drill.EmbedPush} {
		code, last, all := drillFor(t, "-embed", embed, "-messages", "150", "-kills", "2", "-workers", "2")
		require.Equal(t, exitClean, code, all)
		require.Regexp(t, `duplicates=[1-9]\d* effects=150 lost=0 doubled=0 balanced=yes$`, last, all)
	}
}

func TestInAnApp(t *testing.T) {
	t.Parallel()
	for _, broker := range testmain.Size([]string{"rabbitmq"}, []string{"rabbitmq", "kafka"}) {
		code, last, all := drillFor(t, "-broker", broker, "-embed", "app", "-outbox", "-messages", "250", "-kills", "4", "-workers", "2")
		require.Equal(t, exitClean, code, all)
		require.Regexp(t, `effects=250 lost=0 doubled=0 balanced=yes$`, last, all)
	}
}

// Guarantee: E7.
func TestWithoutABroker(t *testing.T) {
	t.Parallel()
	code, last, all := drillFor(t, "-broker", "local", "-messages", "200", "-kills", "2")
	require.Equal(t, exitClean, code, all)
	require.Regexp(t, `duplicates=[1-9]\d* effects=200 lost=0 doubled=0 balanced=yes$`, last, all)
}

func TestOverKafka(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	kafkatest.Brokers(t)
	code, last, all := drillFor(t, "-broker", "kafka", "-messages", "300", "-kills", "2", "-producer-duplicates", "10%")
	require.Equal(t, exitClean, code, all)
	require.Regexp(t, `^audit: sent=300 delivered=\d+ duplicates=[1-9]\d* effects=300 lost=0 doubled=0 balanced=yes$`, last, all)

	code, last, all = drillFor(t, "-broker", "kafka", "-messages", "200", "-kills", "2", "-producer-duplicates", "0", "-inbox=off")
	require.Equal(t, exitFindings, code, all)
	require.Regexp(t, `^audit: sent=200 .* lost=0 doubled=[1-9]\d* balanced=no$`, last, all)
}

func TestWithoutTheInboxOrdersAreDoubled(t *testing.T) {
	t.Parallel()
	// The producer sends no duplicates, so only the kills can cause them.
	code, last, all := drillFor(t, "-messages", "300", "-kills", "4", "-producer-duplicates", "0", "-inbox=off")
	require.Equal(t, exitFindings, code, all)
	require.Regexp(t, `^audit: sent=300 .* lost=0 doubled=[1-9]\d* balanced=no$`, last, all)
}

func TestInvalidFlagsAreRejected(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"-broker pulsar":            `unknown broker "pulsar": there is kafka, local, rabbitmq`,
		"-messages 100 -kills 20":   "-kills 20 needs at least -messages 1050",
		"-embed pull":               "must be app, once or push",
		"-embed app -inbox=off":     "has every protection",
		"-embed once -outbox":       "cannot be combined",
		"-messages 0":               "at least 1",
		"-inbox maybe":              "must be on or off",
		"-producer-duplicates 101%": "must be between 0% and 100%",
		"-demo -inbox=off":          "leave -inbox out",
		"rabbitmq":                  `unexpected argument "rabbitmq"`,
		"-producer-duplicates NaN":  "must be between 0% and 100%",
	} {
		t.Run(args, func(t *testing.T) {
			t.Parallel()
			var out bytes.Buffer
			require.Equal(t, exitBroken, parentMain(t.Context(), strings.Fields(args), &out, &out))
			require.Contains(t, out.String(), want)
		})
	}
}
