//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

// cleanUpLimit bounds the stop of the servers after a run.
const cleanUpLimit = 2 * time.Minute

// interrupted is the exit code after Ctrl-C, as in a shell.
const interrupted = 130

// run runs a command with the servers and returns its exit code.
func run(p *provider, args []string) (int, error) {
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	if len(args) == 0 {
		return 2, errors.New("run needs a command: services run -- cmd …")
	}
	signals := newRelay()
	defer signals.close()
	ctx := signals.context

	set := p.state("run-" + strconv.Itoa(os.Getpid()))
	found, lock, err := p.openSet(ctx, set)
	code := 1
	if err == nil {
		p.announce(found)
		code, err = execute(signals, args, append(p.environment(found), temporary(found)))
		p.warnAbsent() // repeat the warning at the end of the output
	} else if ctx.Err() != nil {
		code = interrupted
	}
	// Clean up even after a signal.
	cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpLimit)
	defer cancel()
	err = errors.Join(err, p.closeInstances(), p.removeSet(cleanUp, set))
	if lock != nil {
		err = errors.Join(err, lock.Unlock())
	}
	return code, err
}

// temporary returns the variable that names this checkout's own servers.
func temporary(found []provided) string {
	var variables []string
	for _, server := range found {
		if server.source != fromEnvironment {
			variables = append(variables, server.service.variable())
		}
	}
	slices.Sort(variables)
	return checkout.TemporaryVariable + "=" + strings.Join(variables, " ")
}

// announce says whose servers a command is about to use.
func (p *provider) announce(found []provided) {
	for _, server := range found {
		name := server.service.name()
		if server.source != fromEnvironment {
			p.logf("using this checkout's %s (%s)", name, server.source)
			continue
		}
		variable := server.service.variable()
		p.logf("using YOUR %s from %s (%s). Tests create and delete their own data there; unset %s for a temporary server",
			name, variable, hostOf(server.url), variable)
	}
}

// hostOf returns the part of an address that can be printed, because it contains no password.
func hostOf(address string) string {
	if !strings.ContainsAny(address, "/=@") { // a list of Kafka brokers
		return address
	}
	parsed, err := url.Parse(address)
	if err != nil || parsed.Host == "" {
		return "address not shown"
	}
	return parsed.Host
}

// openSet provides the servers of a run. Concurrent runs share only the servers started by "up".
func (p *provider) openSet(ctx context.Context, set string) (found []provided, setLock *servers.FileLock, err error) {
	lock, err := p.lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, lock.Unlock()) }()
	if err := p.removeStaleRuns(ctx); err != nil {
		return nil, nil, err
	}
	setLock, free, err := servers.TryLock(set + ".lock")
	if err != nil {
		return nil, nil, err
	}
	if !free {
		return nil, nil, fmt.Errorf("%s is in use by another process", set)
	}
	found, err = p.provide(ctx, set, false)
	return found, setLock, err
}

// removeStaleRuns cleans up after runs that were killed. It needs the lock.
func (p *provider) removeStaleRuns(ctx context.Context) error {
	locks, err := filepath.Glob(p.state("run-*.lock"))
	if err != nil {
		return fmt.Errorf("look for earlier runs: %w", err)
	}
	for _, path := range locks {
		lock, free, err := servers.TryLock(path)
		if err != nil {
			return err
		}
		if !free {
			continue // That run is still active.
		}
		set := path[:len(path)-len(".lock")]
		if err := errors.Join(p.removeSet(ctx, set), lock.Unlock()); err != nil {
			return err
		}
	}
	return nil
}
