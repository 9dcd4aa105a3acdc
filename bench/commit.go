package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// cleanCommit returns the commit that is checked out in dir. It fails if the checkout differs from that commit.
// The manual and the saved results may differ, so that one contest can be repeated after a run.
func cleanCommit(ctx context.Context, dir string) (string, error) {
	changes, err := git(ctx, dir, "status", "--porcelain", "--untracked-files=all", "--",
		":/", ":/!*.md", ":/!docs", ":/!bench/results.json")
	if err != nil {
		return "", err
	}
	if changes != "" {
		return "", fmt.Errorf("commit or remove these changes:\n%s", changes)
	}
	return git(ctx, dir, "rev-parse", "--short", "HEAD")
}

// git runs a Git command in dir, and returns its output without the final newline.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSuffix(string(output), "\n"), nil
}
