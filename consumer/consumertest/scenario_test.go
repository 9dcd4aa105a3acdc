package consumertest_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// recordVariable names the file in which TestRecorded logs each invocation's process and message.
const recordVariable = "ACKAFTER_TEST_RECORD"

// TestRecorded is run by TestFaultsHappen, in a process of its own.
func TestRecorded(t *testing.T) {
	path := os.Getenv(recordVariable)
	if path == "" {
		return
	}
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('a', 0)`,
		Messages: consumertest.JSON(payment{"a", 10}, payment{"a", 5}),
		Worker: func(consumertest.Env) consumer.Config[pgx.Tx] {
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(func(ctx context.Context, tx pgx.Tx, p payment) error {
				record, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
				if err != nil {
					return err
				}
				defer record.Close()
				if _, err := fmt.Fprintln(record, os.Getpid(), id(ctx)); err != nil {
					return err
				}
				return book(ctx, tx, p)
			})}
		},
	})
}

// Each fault causes the expected number of invocations, in the expected processes.
func TestFaultsHappen(t *testing.T) {
	t.Parallel()
	got := recorded(t)
	slices.Sort(got["two_workers_one_message"])
	for name, want := range map[string]string{
		"every_message_twice":     "A1 A2",
		"stream_replayed":         "A1 A2",
		"reordered_across_keys":   "A2 A1",
		"handler_error":           "A1 A1 A2 A2",
		"handler_panic":           "A1 A1 A2 A2",
		"sql_error":               "A1 A1 A2",
		"commit_refused":          "A1 A1 A2 A2",
		"serialization_failure":   "A1 A1 A1 A2 A2 A2", // at the statement, and at the commit
		"lock_wait":               "A1 A1 A2",
		"connection_cut":          "A1 A1 A1 A2", // before the statement, and before the commit
		"commit_reply_lost":       "A1 A2",
		"drain_deadline":          "A1 A1 A2",
		"killed_after_receive":    "B1 B2",
		"killed_after_claim":      "B1 B2",
		"killed_in_handler":       "A1 B1 B2",
		"killed_before_commit":    "A1 B1 B2",
		"killed_before_ack":       "A1 B2",
		"killed_after_ack":        "A1 B2",
		"two_workers_one_message": "A1 A2",
	} {
		assert.Equal(t, want, strings.Join(got[name], " "), name)
	}
}

// recorded returns which process handled which message under each fault. B is the successor of a killed process.
// The faults run one at a time, and the test's output in the same file shows where each begins.
func recorded(t *testing.T) map[string][]string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "record")
	record, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	defer record.Close()
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestRecorded$", "-test.v", "-test.parallel=1")
	cmd.Env = append(os.Environ(), recordVariable+"="+path, "DATABASE_URL="+pgtest.URL(t))
	cmd.Stdout = record
	cmd.Stderr = record
	failed := cmd.Run()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, failed, "%s", text)

	calls := map[string][]string{}
	for _, section := range strings.Split(string(text), "=== CONT  TestRecorded/fault/")[1:] {
		fault, _, _ := strings.Cut(section, "\n")
		for _, match := range regexp.MustCompile(`(?m)^(\d+) message-(\d+)$`).FindAllStringSubmatch(section, -1) {
			process := "A"
			if match[1] == fmt.Sprint(cmd.Process.Pid) && strings.HasPrefix(fault, "killed") {
				process = "B"
			}
			calls[fault] = append(calls[fault], process+match[2])
		}
	}
	return calls
}
