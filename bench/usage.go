package main

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// usage is what a child process has used after its warm-up.
type usage struct {
	// Trips and Statements are sent during its turns. They are zero for an app that opens its own pools.
	Trips      float64 `json:"round_trips_per_message"`
	Statements float64 `json:"statements_per_message"`
	// Background is sent between its turns, for polls, heartbeats and checkpoints.
	Background float64 `json:"background_statements_per_second"`
	// Allocs and Bytes include the preparation of a stored backlog.
	Allocs  float64 `json:"allocs_per_message"`
	Bytes   float64 `json:"bytes_per_message"`
	PeakRSS int64   `json:"peak_rss_bytes"`
	P50     float64 `json:"p50_ms,omitempty"`
	P99     float64 `json:"p99_ms,omitempty"`
}

// usageRecorder adds up the turns of a process, and the pauses between them.
type usageRecorder struct {
	wire *wire

	memory   runtime.MemStats // at start
	messages int
	inTurns  traffic
	delays   []time.Duration

	pausedAt      time.Time // zero before the first turn
	pausedTraffic traffic   // the wire's total at pausedAt
	pauses        time.Duration
	inPauses      traffic
}

// start discards what has been recorded so far.
func (r *usageRecorder) start() {
	*r = usageRecorder{wire: r.wire}
	runtime.ReadMemStats(&r.memory)
}

// addTurn also begins a pause.
func (r *usageRecorder) addTurn(l lap, sent traffic) {
	r.messages += l.size
	r.inTurns = r.inTurns.plus(sent)
	r.delays = append(r.delays, l.delays...)
	r.pausedAt = time.Now()
	r.pausedTraffic = r.wire.traffic()
}

func (r *usageRecorder) endPause() {
	if r.pausedAt.IsZero() {
		return
	}
	r.pauses += time.Since(r.pausedAt)
	r.inPauses = r.inPauses.plus(r.wire.traffic().minus(r.pausedTraffic))
}

func (r *usageRecorder) usage() usage {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	n := float64(r.messages)
	u := usage{
		Trips:      float64(r.inTurns.trips) / n,
		Statements: float64(r.inTurns.statements) / n,
		Background: float64(r.inPauses.statements) / r.pauses.Seconds(),
		Allocs:     float64(memory.Mallocs-r.memory.Mallocs) / n,
		Bytes:      float64(memory.TotalAlloc-r.memory.TotalAlloc) / n,
		PeakRSS:    peakMemory(),
	}
	if count := len(r.delays); count > 0 {
		slices.Sort(r.delays)
		u.P50 = r.delays[count/2].Seconds() * 1000
		u.P99 = r.delays[count*99/100].Seconds() * 1000
	}
	return u
}

// peakMemory returns the peak resident set size from /proc, or zero on other systems. The value from
// getrusage would include the parent process.
func peakMemory() int64 {
	status, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
			return kib << 10
		}
	}
	return 0
}
