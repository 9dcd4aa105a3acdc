//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
)

const (
	containersFile = "docker.json"
	dockerLimit    = 10 * time.Second // for a request to the daemon
	pullLimit      = 10 * time.Minute // for startup, including image downloads
)

// containers records the compose project of a set.
type containers struct {
	Project string            `json:"project"`
	URLs    map[string]string `json:"urls"` // by the names of the services
}

func readContainers(set string) containers {
	var c containers
	content, err := os.ReadFile(filepath.Join(set, containersFile))
	if err != nil || json.Unmarshal(content, &c) != nil {
		return containers{} // No Docker in this set.
	}
	return c
}

func (c containers) write(set string) error {
	content, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the record of the containers: %w", err)
	}
	if err := os.MkdirAll(set, 0o755); err != nil {
		return fmt.Errorf("record the containers: %w", err)
	}
	if err := os.WriteFile(filepath.Join(set, containersFile), content, 0o600); err != nil {
		return fmt.Errorf("record the containers: %w", err)
	}
	return nil
}

// startContainers starts the missing services with Docker. It returns the started servers and the
// services to run natively, which is all of them if Docker is unavailable or fails.
//
// Local programs have other versions than the containers, so a job in CI would pass without testing its own.
// There, a failure is an error, and so is the lack of Docker if the job has selected a version.
func (p *provider) startContainers(ctx context.Context, set string, missing []service) ([]provided, []service, error) {
	if !dockerAvailable(ctx) {
		if variable := selectedVersion(); variable != "" && checkout.CI() {
			return nil, nil, fmt.Errorf("%s selects a container, but Docker is unavailable: start Docker, or unset the variable", variable)
		}
		return nil, missing, nil
	}
	started, err := p.composeUp(ctx, set, missing)
	if err == nil {
		return started, nil, nil
	}
	err = errors.Join(err, p.stopContainers(context.WithoutCancel(ctx), set))
	if checkout.CI() {
		return nil, nil, fmt.Errorf("start the containers (CI=true forbids using local programs instead): %w", err)
	}
	p.logf("Docker failed to start the servers; trying local programs: %v", err)
	return nil, missing, nil
}

// selectedVersion returns the name of a variable that is set and selects an image in compose.yaml, or "".
func selectedVersion() string {
	for _, variable := range []string{"POSTGRES_VERSION", "RABBITMQ_VERSION"} {
		if os.Getenv(variable) != "" {
			return variable
		}
	}
	return ""
}

func dockerAvailable(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, dockerLimit)
	defer cancel()
	return exec.CommandContext(ctx, "docker", "info").Run() == nil &&
		exec.CommandContext(ctx, "docker", "compose", "version").Run() == nil
}

func (p *provider) composeUp(ctx context.Context, set string, missing []service) ([]provided, error) {
	ctx, cancel := context.WithTimeout(ctx, pullLimit)
	defer cancel()
	// The project name must be unique across checkouts.
	hash := fnv.New64a()
	hash.Write([]byte(set))
	c := containers{Project: fmt.Sprintf("ackafter-%x", hash.Sum64()), URLs: map[string]string{}}
	maps.Copy(c.URLs, readContainers(set).URLs) // keep the running containers
	// Record the project first, so that it can be cleaned up after a crash.
	if err := c.write(set); err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	// Kafka advertises its address, so it must know the host port.
	if err := os.Setenv("ACKAFTER_KAFKA_PORT", port); err != nil {
		return nil, fmt.Errorf("tell docker a port for Kafka: %w", err)
	}
	args := []string{"up", "--detach", "--wait"}
	for _, s := range missing {
		p.logf("starting %s with Docker …", s.name())
		args = append(args, s.name())
	}
	if _, err := p.compose(ctx, c.Project, args...); err != nil {
		return nil, err
	}
	var started []provided
	for _, s := range missing {
		address, err := p.compose(ctx, c.Project, "port", s.name(), s.containerPort())
		if err != nil {
			return nil, err
		}
		url := s.containerURL(strings.TrimSpace(address))
		if err := s.ping(ctx, url); err != nil {
			return nil, err
		}
		c.URLs[s.name()] = url
		started = append(started, provided{service: s, url: url, source: "Docker"})
	}
	return started, c.write(set)
}

func freePort() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	defer listener.Close()
	_, port, err := net.SplitHostPort(listener.Addr().String())
	return port, err
}

func (p *provider) compose(ctx context.Context, project string, args ...string) (string, error) {
	args = append([]string{"compose", "--project-name", project, "--file", filepath.Join(p.root, "compose.yaml")}, args...)
	output, err := exec.CommandContext(ctx, "docker", args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, lastLines(string(exit.Stderr), 5))
	}
	if err != nil {
		return "", fmt.Errorf("docker %s: %w", strings.Join(args, " "), err)
	}
	return string(output), nil
}

// stopContainers removes the containers of a set and their data.
func (p *provider) stopContainers(ctx context.Context, set string) error {
	c := readContainers(set)
	if c.Project == "" {
		return nil
	}
	if _, err := p.compose(ctx, c.Project, "down", "--volumes"); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(set, containersFile)); err != nil {
		return fmt.Errorf("remove the record of the containers: %w", err)
	}
	return nil
}
