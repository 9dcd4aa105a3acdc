// Package goroutines lets the test kits find the goroutines that a handler has started.
package goroutines

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// Current returns the calling goroutine's ID, its spawn site and its parent's ID.
func Current() (id string, at Site, by string) {
	buf := make([]byte, 16<<10) // a longer trace is truncated
	return parseSpawn(string(buf[:runtime.Stack(buf, false)]))
}

// ID parses a stack trace that begins with "goroutine 7 [".
func ID(trace string) string {
	rest := strings.TrimPrefix(trace, "goroutine ")
	n, _, _ := strings.Cut(rest, " ")
	return n
}

// Site is the location of a go statement: "shop.book, handler_test.go:23".
type Site string

// Traces returns the stack traces of all goroutines.
func Traces() []string {
	for buf := make([]byte, 1<<20); ; buf = make([]byte, 2*len(buf)) {
		if n := runtime.Stack(buf, true); n < len(buf) {
			return strings.Split(string(buf[:n]), "\n\n")
		}
	}
}

// Blocked reports whether a goroutine is asleep, or waits for a channel or a type of package sync.
// A goroutine that waits for a processor or for the network is not blocked.
func Blocked(id string) bool {
	for _, trace := range Traces() {
		if state, found := strings.CutPrefix(trace, "goroutine "+id+" ["); found {
			return slices.ContainsFunc([]string{"chan ", "select", "sync.", "sleep"}, func(prefix string) bool {
				return strings.HasPrefix(state, prefix)
			})
		}
	}
	return false
}

// startedBy returns the running descendants of parent by ID, except those of drivers and HTTP clients.
func startedBy(parent string) map[string]Site {
	all := Traces()
	family := map[string]bool{parent: true}
	found := map[string]Site{}
	for grown := true; grown; {
		grown = false
		for _, trace := range all {
			id, at, by := parseSpawn(trace)
			if family[by] && !family[id] {
				family[id] = true
				grown = true
				if !isLibraryGoroutine(string(at)) {
					found[id] = at
				}
			}
		}
	}
	return found
}

// parseSpawn parses the last lines of a stack trace:
//
//	created by example.com/shop.book in goroutine 7
//		/home/me/shop/handler.go:23 +0x45
func parseSpawn(trace string) (id string, at Site, by string) {
	_, creation, found := strings.Cut(trace, "\ncreated by ")
	if !found {
		return ID(trace), "", ""
	}
	first, second, _ := strings.Cut(creation, "\n")
	function, by, _ := strings.Cut(first, " in goroutine ")
	file, _, _ := strings.Cut(strings.TrimSpace(second), " ")
	return ID(trace), Site(function[strings.LastIndexByte(function, '/')+1:] + ", " + filepath.Base(file)), by
}

func isLibraryGoroutine(at string) bool {
	for _, prefix := range []string{"http.", "pgconn.", "pgxpool.", "puddle.", "sql.", "context."} {
		if strings.HasPrefix(at, prefix) {
			return true
		}
	}
	return false
}

// Family is the goroutines that descend from one goroutine, and were started after a certain moment.
type Family struct {
	parent string
	older  map[string]Site
}

// Watch returns the family of the goroutines that the caller starts from now on.
func Watch() Family {
	id, _, _ := Current()
	return Family{parent: id, older: startedBy(id)}
}

// Running returns the spawn sites of the running goroutines.
func (f Family) Running() (sites []Site) {
	for id, at := range startedBy(f.parent) {
		if _, old := f.older[id]; !old {
			sites = append(sites, at)
		}
	}
	return sites
}

// watchTimeout is how long goroutines that outlive the handler are watched for writes.
const watchTimeout = 2 * time.Second

// Wait waits for the goroutines, except those from the given sites, and returns their sorted spawn sites.
// longLived is set if any is still running after watchTimeout.
func (f Family) Wait(except []Site) (left []Site, longLived bool) {
	for end := time.Now().Add(watchTimeout); ; time.Sleep(time.Millisecond) {
		running := slices.DeleteFunc(f.Running(), func(at Site) bool { return slices.Contains(except, at) })
		left = slices.Compact(slices.Sorted(slices.Values(append(left, running...))))
		if len(running) == 0 || time.Now().After(end) {
			return left, len(running) > 0
		}
	}
}
