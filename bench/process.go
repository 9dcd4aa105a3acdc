package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// childVariable is the environment variable that passes a task to a child process.
const childVariable = "ACKAFTER_BENCH_CHILD"

func isChild() bool { return os.Getenv(childVariable) != "" }

// task describes the work of one child process.
type task struct {
	Case     benchCase
	Broker   string
	Queue    string
	Schema   string
	Middle   bool // see contest.middle
	Cost     bool // see contest.comparesCost
	Profiles string
}

// summary is what a child process reports after its turns.
type summary struct {
	Sent   traffic       // during the turns after the warm-up
	Delay  time.Duration // see benchCase.DelaySamples
	Calls  int           // see usage
	Memory uint64
}

// process is a child that runs one case, so that no two cases share a heap or a scheduler. For each line
// of input, it takes a turn and prints its rate. At the end of its input, it prints its summary and exits.
type process struct {
	cmd      *exec.Cmd
	input    io.WriteCloser
	output   *json.Decoder
	problems bytes.Buffer
}

func startProcess(ctx context.Context, t task) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	spec, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	p := &process{cmd: exec.CommandContext(ctx, self)}
	// The variables of DBOS could connect it to its cloud service.
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "DBOS") })
	p.cmd.Env = append(env, childVariable+"="+string(spec))
	p.cmd.Stderr = &p.problems
	p.input, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.output = json.NewDecoder(output)
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	return p, nil
}

// turn lets the process take a turn, and returns its rate.
func (p *process) turn() (perSecond float64, err error) {
	_, _ = fmt.Fprintln(p.input) // read reports why the process has ended
	err = p.read(&perSecond)
	return perSecond, err
}

func (p *process) read(response any) error {
	if err := p.output.Decode(response); err != nil {
		_ = p.input.Close()
		return errors.Join(err, p.wait())
	}
	return nil
}

// stop ends the process normally.
func (p *process) stop() (s summary, err error) {
	_ = p.input.Close()
	if err := p.read(&s); err != nil {
		return s, err
	}
	return s, p.wait()
}

func (p *process) wait() error {
	if err := p.cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, &p.problems)
	}
	return nil
}

// kill ends the process unless it has already been waited for.
func (p *process) kill() {
	if p.cmd.ProcessState == nil {
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	}
}
