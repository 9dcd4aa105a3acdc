package consumertest

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/consumer"
)

// crashPoint is a stage in the processing of a message at which the worker can be killed.
type crashPoint string

const (
	received     crashPoint = "received"
	claimed      crashPoint = "claimed"
	inHandler    crashPoint = "in the handler"
	beforeCommit crashPoint = "before the commit"
	beforeAck    crashPoint = "before the acknowledgement"
	afterAck     crashPoint = "after the acknowledgement"
)

// crashFaults returns the faults that kill the worker process.
func crashFaults() []fault {
	const inMemory = `The process lost its in-memory state. Keep the handler's state in the database.
If it has no such state, this is a bug in ackafter: please report it.`
	killed := func(name, when string, at crashPoint) fault {
		return fault{
			name:        name,
			description: "The worker's process was killed (SIGKILL) " + when + ". Another worker took over.",
			hint:        inMemory,
			run:         func(sc *scenario) { sc.kill(at) },
		}
	}
	return []fault{
		killed("killed_after_receive", "after it received a message", received),
		killed("killed_after_claim", "between claiming a message and calling the handler", claimed),
		killed("killed_in_handler", "while the handler was running", inHandler),
		killed("killed_before_commit", "between the handler's return and the commit", beforeCommit),
		killed("killed_before_ack", "between the commit and the acknowledgement", beforeAck),
		killed("killed_after_ack", "after the acknowledgement", afterAck),
	}
}

// kill kills a child process at the crash point, and then redelivers the unacknowledged messages to
// another worker. Each sample gets its own run, because a child that is killed at one sample may already
// have committed another.
func (sc *scenario) kill(at crashPoint) {
	for _, s := range sc.fixture.samples {
		r := sc.fixture.newRun(sc.t)
		acknowledged := r.killChild(at, s.index)
		r.ExpireMarks()
		var left []*consumer.Message
		for i, m := range sc.fixture.Messages {
			if !slices.Contains(acknowledged, i) {
				left = append(left, m)
			}
		}
		r.process(workerOptions{source: newSource(redelivered(left)...)})
		sc.compare(r)
	}
}

// childConfig is what the test sends to a child process. When that has reached the crash point, it responds
// with the indexes of the messages that it has acknowledged.
type childConfig struct {
	DatabaseURL, InboxSchema, RunSchema string
	Path                                []string
	Timeout                             time.Duration
	Messages                            []consumer.Message // without Raw, which the child takes from Case.Messages
	Batches                             bool
	Point                               crashPoint
	Index                               int // of the message to stop at
}

// killChild starts a process that handles all messages, and kills it when the message at index reaches
// the crash point. It returns the indexes of the acknowledged messages.
func (r *run) killChild(at crashPoint, index int) []int {
	r.T.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	r.Check(err)
	defer func() { _ = listener.Close() }()
	var output bytes.Buffer // read only after the process has exited
	child := r.startChild(listener.Addr(), &output)
	acknowledged, err := r.directChild(listener, at, index)
	_ = child.Process.Kill() // SIGKILL, or its equivalent
	_ = child.Wait()
	if err != nil {
		r.T.Fatalf("consumertest: the child process did not reach the crash point: %v\n"+
			"The child is the test binary, running only this test. Its output:\n\n%s", err, indent(output.String()))
	}
	if child.ProcessState.Exited() && runtime.GOOS != "windows" {
		r.T.Fatalf("consumertest: the child process exited before it was killed: %v\n\n%s", child.ProcessState, indent(output.String()))
	}
	return acknowledged
}

// childVariable marks a child process and holds the address on which the test listens for it.
const childVariable = "ACKAFTER_CONSUMERTEST_VICTIM"

// startChild executes the test binary again, with only the current test and with childVariable set.
func (r *run) startChild(parent net.Addr, output io.Writer) *exec.Cmd {
	r.T.Helper()
	program, err := os.Executable()
	r.Check(err)
	arguments := []string{"-test.run=" + exactPattern(r.T.Name()), "-test.count=1", "-test.timeout=" + r.DB.Timeout.String()}
	for _, own := range os.Args[1:] { // forward the user's flags, but not those of "go test"
		if !strings.HasPrefix(own, "-test.") {
			arguments = append(arguments, own)
		}
	}
	child := exec.Command(program, arguments...)
	child.Env = append(os.Environ(), childVariable+"="+parent.String())
	child.Stdout = output
	child.Stderr = output
	child.WaitDelay = time.Second
	r.Check(child.Start())
	return child
}

// directChild waits for the child to reach Run and connect, and then for it to reach the crash point.
func (r *run) directChild(listener *net.TCPListener, at crashPoint, index int) (acknowledged []int, err error) {
	config := childConfig{DatabaseURL: r.DB.DatabaseURL, InboxSchema: r.DB.Schema, RunSchema: r.Schema, Path: r.DB.Path, Timeout: r.DB.Timeout, Point: at, Index: index}
	config.Batches = r.fixture.batches
	for _, m := range r.fixture.Messages {
		sent := *m
		sent.Raw = nil
		config.Messages = append(config.Messages, sent)
	}
	deadline, _ := r.Ctx.Deadline()
	_ = listener.SetDeadline(deadline)
	conn, err := listener.Accept()
	if err != nil {
		return nil, err
	}
	r.T.Cleanup(func() { _ = conn.Close() }) // not before the kill, because the child would exit
	_ = conn.SetDeadline(deadline)
	if err := json.NewEncoder(conn).Encode(config); err != nil {
		return nil, err
	}
	err = json.NewDecoder(conn).Decode(&acknowledged)
	return acknowledged, err
}
