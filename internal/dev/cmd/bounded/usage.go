//go:build unix

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// usage is the resource usage of a process tree. memory and disk are in MiB.
type usage struct{ memory, processes, files, disk int }

func (u usage) String() string {
	return fmt.Sprintf("%d MiB of memory, %d processes, %d open files, %d MiB of disk", u.memory, u.processes, u.files, u.disk)
}

func (u usage) max(v usage) usage {
	return usage{max(u.memory, v.memory), max(u.processes, v.processes), max(u.files, v.files), max(u.disk, v.disk)}
}

func (u usage) exceeds(limit usage) bool { return u.max(limit) != limit }

type process struct {
	pid, parent int
	name        string
	kib         int // anonymous resident memory
}

// measure sums the usage of a process and its descendants, excluding disk space.
func measure(root int) (sum usage, largest process) {
	var tree []process
	children := map[int][]process{}
	for _, p := range processes() {
		children[p.parent] = append(children[p.parent], p)
		if p.pid == root {
			tree = append(tree, p)
		}
	}
	kib := 0
	for i := 0; i < len(tree); i++ {
		p := tree[i]
		tree = append(tree, children[p.pid]...)
		open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.pid)) // it may have ended
		sum.files += len(open)
		kib += p.kib
		if p.kib > largest.kib {
			largest = p
		}
	}
	sum.memory = kib >> 10
	sum.processes = len(tree)
	return sum, largest
}

func processes() (all []process) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		status, err := os.ReadFile("/proc/" + entry.Name() + "/status")
		if err != nil {
			continue // it has ended
		}
		p := process{pid: pid}
		for line := range strings.Lines(string(status)) {
			switch key, value, _ := strings.Cut(line, ":"); key {
			case "Name":
				p.name = strings.TrimSpace(value)
			case "PPid":
				_, _ = fmt.Sscan(value, &p.parent)
			case "RssAnon":
				_, _ = fmt.Sscan(value, &p.kib)
			}
		}
		all = append(all, p)
	}
	return all
}

// freeDisk returns the free space of the temporary directory's file system, in MiB.
func freeDisk() int {
	var fs syscall.Statfs_t
	if syscall.Statfs(os.TempDir(), &fs) != nil {
		return 0
	}
	return int(uint64(fs.Bavail) * uint64(fs.Bsize) >> 20)
}
