//go:build unix

package main

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// listPackages returns a job for each package of the modules that has tests.
func listPackages(ctx context.Context, root string, modules []string) (jobs []job, err error) {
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
			jobs = append(jobs, job{module: module, dir: filepath.Join(module, dir)})
		}
	}
	return jobs, nil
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
