//go:build unix

package nats_test

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

func TestREADMEProgramsBookAPayment(t *testing.T) {
	t.Parallel()
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	url := startServer(t, server.Options{}).ClientURL()
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	db.MustExec(t, "set local search_path = public; "+string(regexp.MustCompile("(?s)```sql\n(.*?)```").FindSubmatch(readme)[1]))

	var programs []string
	for _, block := range regexp.MustCompile("(?s)```go\n(package main.*?)```").FindAllSubmatch(readme, -1) {
		programs = append(programs, build(t, block[1]))
	}
	require.Len(t, programs, 3)
	start := func(program string) *subprocess.Process {
		cmd := exec.Command(program)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+database, "NATS_URL="+url)
		return subprocess.Start(t, cmd)
	}
	require.NoError(t, start(programs[0]).Wait())
	_, err = connect(t, url).js.Publish(t.Context(), "payments.refunded.7", []byte(`{"account": 7, "cents": 1}`), jetstream.WithMsgID("refund"))
	require.NoError(t, err)
	worker := start(programs[1])
	publisher := start(programs[2])
	worker.Await("the payment", func() bool { return db.Int(t, "select balance from public.accounts") == 250 })
	publisher.Stop()
	worker.Stop()
	require.Equal(t, 250, db.Int(t, "select balance from public.accounts"), "the refund was booked")
}

// build compiles a program, which must not link the server.
func build(t *testing.T, source []byte) (program string) {
	program = filepath.Join(t.TempDir(), "program")
	require.NoError(t, os.WriteFile(program+".go", source, 0o600))
	cmd := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s", "-o", program, program+".go")
	cmd.Dir = os.Getenv("ACKAFTER_README_MODULE") // tools/check-install names a module outside the checkout
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	info, err := buildinfo.ReadFile(program)
	require.NoError(t, err)
	require.Contains(t, info.String(), "github.com/nats-io/nats.go")
	require.NotContains(t, info.String(), "nats-server")
	return program
}
