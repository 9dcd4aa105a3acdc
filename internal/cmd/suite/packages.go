//go:build unix

package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// packages returns the directories below root that have tests, relative to it.
func packages(ctx context.Context, root string) ([]string, error) {
	modules, err := findModules(root)
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, module := range modules {
		const format = "{{if or .TestGoFiles .XTestGoFiles}}.{{slice .ImportPath (len .Module.Path)}}{{end}}"
		list := exec.CommandContext(ctx, "go", "list", "-f", format, "./...")
		list.Dir = filepath.Join(root, module)
		list.Stderr = os.Stderr
		out, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("list the packages of module %s: %w", module, err)
		}
		for dir := range strings.FieldsSeq(string(out)) {
			dirs = append(dirs, filepath.Join(module, dir))
		}
	}
	// Slow packages run first. Database-heavy ones are spread out, because creating or dropping a
	// schema invalidates the cached plans of every connection.
	first := []string{
		"test/e2e", "brokers/kafka", "brokers/rabbitmq", "test/interop/kfake", "consumer", "cmd/ackafter/internal/doctor",
		"inbox", "test/docs", "test/compat", "test/soak", "test/recovery", "test/interop/browser", "otel", "workers",
	}
	slices.Reverse(first)
	slices.SortStableFunc(dirs, func(a, b string) int { return slices.Index(first, b) - slices.Index(first, a) })
	return dirs, nil
}

// findModules returns the directories of the modules that contain code, relative to root.
func findModules(root string) (dirs []string, err error) {
	err = fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || path == "tools") {
			return fs.SkipDir
		}
		if d.Name() == "go.mod" {
			dirs = append(dirs, filepath.Dir(path))
		}
		return nil
	})
	return dirs, err
}
