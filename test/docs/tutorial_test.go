//go:build unix

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// The tutorial's installation, its program, and its psql and ackafter commands have the results that the page describes.
func TestTutorial(t *testing.T) {
	t.Parallel()
	servers.RequireProgram(t, "psql")
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()

	page, err := os.ReadFile(filepath.Join(root, "docs/tutorial.md"))
	require.NoError(t, err)
	program := regexp.MustCompile("(?s)```go\n(.*?)```").FindSubmatch(page)[1]
	blocks := regexp.MustCompile("(?s)```sh\n((?:psql|ackafter) .*?)```").FindAllStringSubmatch(string(page), -1)
	require.Len(t, blocks, 4)
	setUp, check, repair, showOutbox := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), program, 0o600))
	run := func(commands string) *script {
		return shell{t, root}.run(commands, "DATABASE_URL="+database, "PATH="+dir+":"+os.Getenv("PATH"))
	}
	goBlocks := regexp.MustCompile("(?s)```sh\n(go .*?)```").FindAllStringSubmatch(string(page), 2)
	require.Len(t, goBlocks, 2)
	install, createModule := goBlocks[0][1], goBlocks[1][1]
	shell{t, root}.compile(install+`cd "$GOBIN"; `+createModule+"go mod tidy; go build", "GOBIN="+dir)
	require.FileExists(t, filepath.Join(dir, "publish"))
	failed := func() int { return db.Int(t, "select count(*) from ackafter.failed_messages") }

	run(setUp).wait()
	worker := run("exec billing")
	worker.interruptOnce(func() bool { return booked(t, database) && failed() == 1 })
	worker.wait()
	require.Contains(t, run(check).wait(), "alice|250\n")

	// Postpone the automatic retry, so that only the documented command can cause one.
	db.MustExec(t, "update ackafter.failed_messages set next_attempt_at = now() + interval '1 day'")
	worker = run("exec billing")
	require.Contains(t, run(repair).wait(), "p-2")
	worker.interruptOnce(func() bool { return failed() == 0 })
	worker.wait()
	require.Equal(t, 350, db.Int(t, "select sum(balance) from public.accounts"))
	require.Regexp(t, `receipts\s+2\s`, run(showOutbox).wait())
}

// The test of the tutorial passes the crash that the page names, and catches its wrong handler.
func TestTutorialTestCatchesTheWrongHandler(t *testing.T) {
	t.Parallel()
	blocks := goBlock.FindAllStringSubmatch(page(t, "docs/tutorial.md"), 3)
	program, test, mistake := blocks[0][1], blocks[1][1], blocks[2][1]
	program = regexp.MustCompile(`err := inbox.ExecOne.*\n`).ReplaceAllLiteralString(program, mistake)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main_test.go"), []byte(test), 0o600))

	sh := shell{t, root}
	sh.compile(`go test -c -vet=off -ldflags=-s -o "$DIR/test" "$DIR"/*.go`, "DIR="+dir)
	output := sh.run(`"$DIR/test" -test.v -test.run 'TestBook/fault/(killed_before_ack|two_messages_at_once)' || true`,
		"DIR="+dir, "DATABASE_URL="+pgtest.URL(t)).wait()
	require.Contains(t, output, "--- PASS: TestBook/fault/killed_before_ack")
	require.Contains(t, output, "--- FAIL: TestBook/fault/two_messages_at_once")
}

// finalTutorialProgram applies the edits of the last three steps to the tutorial's program.
func finalTutorialProgram(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(root, "docs/tutorial.md"))
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	require.Len(t, blocks, 8)
	program, source, publisher := blocks[0][1], blocks[3][1], blocks[4][1]
	declaration, send, handler := blocks[5][1], blocks[6][1], blocks[7][1]
	for old, replacement := range map[string]string{
		`brokers/memory"`:                     `brokers/rabbitmq"; "github.com/ackafter/ackafter/command"`,
		`func book`:                           declaration + "func book",
		`// The receipt commits`:              send + "// The receipt commits",
		`(?s)source := memory.New.*?\n\t\)\n`: source,
		`if err := app.Run`:                   publisher + handler + "if err := app.Run",
	} {
		require.Regexp(t, old, program)
		program = regexp.MustCompile(old).ReplaceAllLiteralString(program, replacement)
	}
	return program
}

func TestTutorialWithABroker(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	db.MustExec(t, "create table public.accounts as select 'alice' as id, 0::bigint as balance")

	amqpURL, ch := openChannel(t)
	payments, receipts := declareQueue(t, ch), declareQueue(t, ch)
	for range 2 {
		require.NoError(t, ch.Publish("", payments, false, false, amqp.Publishing{MessageId: "p-3", Body: []byte(`{"account":"alice","cents":50}`)}))
	}
	program := strings.NewReplacer(`"payments"`, strconv.Quote(payments), `"receipts"`, strconv.Quote(receipts)).Replace(finalTutorialProgram(t))
	sh := shell{t, root}
	worker := sh.run(`exec "$PROGRAM"`, "PROGRAM="+sh.build(program), "DATABASE_URL="+database, "AMQP_URL="+amqpURL)
	worker.interruptOnce(func() bool {
		published, err := ch.QueueDeclarePassive(receipts, true, false, false, false, nil)
		require.NoError(t, err)
		return published.Messages > 0 && strings.Contains(worker.Output(), "thank you, alice") &&
			db.Int(t, "select count(*) from ackafter.retention where keep = '720 hours'") > 0
	})
	worker.wait()
	require.Equal(t, 50, db.Int(t, "select balance from public.accounts"))
}
