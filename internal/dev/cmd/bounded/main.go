//go:build unix

// Bounded runs a command and stops it if its process tree exceeds a resource limit. It prints
// the peak usage when the command exits:
//
//	bin/bounded bin/services run -- go test ./inbox
//
// Process limits are enforced only on systems with /proc.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

const interval = 2 * time.Second

func main() {
	var limit usage
	flag.IntVar(&limit.memory, "memory", 10240, "maximum memory, in `MiB`")
	flag.IntVar(&limit.processes, "processes", 1000, "maximum processes")
	flag.IntVar(&limit.files, "files", 50000, "maximum open files and sockets")
	flag.IntVar(&limit.disk, "disk", 20480, "maximum growth of disk usage, in `MiB`")
	flag.Parse()
	if flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}
	cmd := exec.Command(flag.Arg(0), flag.Args()[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	os.Exit(run(cmd, limit, os.Stderr))
}

// run returns the exit code of cmd, or 1 if it had to be stopped.
func run(cmd *exec.Cmd, limit usage, log io.Writer) int {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	began := time.Now()
	free := freeDisk()
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(log, "bounded:", err)
		return 1
	}
	done := make(chan error)
	go func() { done <- cmd.Wait() }()
	var peak usage
	for tick := time.Tick(interval); ; {
		select {
		case s := <-signals:
			if s != os.Interrupt { // the terminal sends that to the command itself
				_ = cmd.Process.Signal(s)
			}
		case <-tick:
			now, largest := measure(cmd.Process.Pid)
			now.disk = free - freeDisk()
			if now.exceeds(limit) && !peak.exceeds(limit) {
				fmt.Fprintf(log, "bounded: stopping at %s; the limits are %s; the largest process is %s\n", now, limit, largest.name)
				_ = cmd.Process.Signal(syscall.SIGTERM)
			}
			if now.memory > limit.memory && largest.pid > 0 { // a graceful shutdown may be too slow
				_ = syscall.Kill(largest.pid, syscall.SIGKILL)
			}
			peak = peak.max(now)
		case err := <-done:
			if peak.processes > 0 {
				fmt.Fprintf(log, "bounded: %s, at most %s\n", time.Since(began).Round(time.Second), peak)
			}
			if err != nil || peak.exceeds(limit) {
				return max(1, cmd.ProcessState.ExitCode())
			}
			return 0
		}
	}
}
