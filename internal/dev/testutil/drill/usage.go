package drill

import (
	"bytes"
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"time"
)

// Usage is a sample of a worker's resource usage.
type Usage struct {
	At         time.Time
	Resident   int // resident set size in bytes
	Goroutines int
}

// Usage returns a worker's samples, one per second.
func (s *Supervisor) Usage(number int) []Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.usage[number])
}

const vitalsInterval = time.Second

// reportUsage sends samples of this process to the parent until ctx is done.
func (p *parentPipe) reportUsage(ctx context.Context) {
	ticker := time.NewTicker(vitalsInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			p.report(lineUsage, strconv.Itoa(resident()), strconv.Itoa(runtime.NumGoroutine()))
		case <-ctx.Done():
			return
		}
	}
}

func parseUsage(words []string) Usage {
	v := Usage{At: time.Now()}
	if len(words) == 2 {
		v.Resident, _ = strconv.Atoi(words[0]) // written by reportUsage, so always valid
		v.Goroutines, _ = strconv.Atoi(words[1])
	}
	return v
}

// resident returns the resident set size. Without /proc it returns the Go runtime's memory, which is less.
func resident() int {
	if content, err := os.ReadFile("/proc/self/statm"); err == nil {
		if fields := bytes.Fields(content); len(fields) > 1 {
			pages, _ := strconv.Atoi(string(fields[1]))
			return pages * os.Getpagesize()
		}
	}
	held := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(held)
	return int(held[0].Value.Uint64() - held[1].Value.Uint64())
}
