package drill

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Process is one worker process.
type Process struct {
	Number int // in order of start, from 1

	supervisor *Supervisor
	cmd        *exec.Cmd
	stdin      io.WriteCloser
	ended      chan struct{}
	err        error // exit error; valid once ended is closed
	// The supervisor's lock guards the fields below.
	running  bool // it has passed its startup checks
	streams  int  // open streams
	held     bool // blocked between commit and acknowledgement
	open     int  // unsettled deliveries
	stopping bool // its exit is expected
}

func startProcess(s *Supervisor, number int) (*Process, error) {
	cmd, err := s.command(number)
	if err != nil {
		return nil, err
	}
	p := &Process{Number: number, supervisor: s, cmd: cmd, ended: make(chan struct{})}
	p.stdin, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go p.watch(stdout)
	return p, nil
}

// watch reads the worker's reports until EOF and then waits for the process. A line truncated by a
// kill can be ignored, because workers report before they act.
func (p *Process) watch(stdout io.Reader) {
	lines := bufio.NewReader(stdout)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		p.supervisor.record(p, strings.Fields(line))
	}
	_, _ = io.Copy(io.Discard, lines)
	p.supervisor.recordExit(p, p.cmd.Wait())
}

// record applies one report line.
func (s *Supervisor) record(p *Process, words []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.signal()
	if len(words) == 0 {
		return
	}
	ids := words[1:]
	switch words[0] {
	case lineRunning:
		p.running = true
	case lineServing:
		p.running = true
		p.streams++
	case lineEnded:
		p.streams--
		p.open -= len(ids)
	case lineDelivered:
		p.open += len(ids)
		s.totals.deliveries += len(ids)
		for _, id := range ids {
			s.totals.delivered[id] = true
		}
	case lineSettled:
		p.open -= len(ids)
		for _, id := range ids {
			s.totals.settled[id] = true
		}
	case lineHeld:
		p.held = true
	case lineUsage:
		s.usage[p.Number] = append(s.usage[p.Number], parseUsage(ids))
	}
}

// Arm makes the worker hold the next acknowledgement.
func (p *Process) Arm() error {
	if _, err := fmt.Fprintln(p.stdin, lineArm); err != nil {
		return fmt.Errorf("arm worker %d: %w", p.Number, err)
	}
	return nil
}

// AwaitHeld waits until an armed worker is blocked between commit and acknowledgement.
func (p *Process) AwaitHeld(ctx context.Context, limit time.Duration) error {
	return p.supervisor.await(ctx, fmt.Sprintf("worker %d to commit", p.Number), limit, func() bool { return p.held })
}

func (p *Process) kill() { p.end(syscall.SIGKILL) }

func (p *Process) end(signal syscall.Signal) {
	p.supervisor.mu.Lock()
	p.stopping = true
	p.supervisor.mu.Unlock()
	_ = p.cmd.Process.Signal(signal) // an error means that it has ended
}

func (p *Process) awaitEnd(ctx context.Context) error {
	select {
	case <-p.ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("worker %d does not end: %w", p.Number, context.Cause(ctx))
	}
}
