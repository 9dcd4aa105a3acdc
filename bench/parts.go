package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

// goBenchmark is a Go benchmark that calls turns.Compare. Its contenders are the cases of a contest.
type goBenchmark struct {
	dir  string // relative to bench/
	name string
}

// delayContest is the contest whose rates are the inverse of a delay in seconds.
const delayContest = "outbox-delay"

// partContests returns the contests of make bench-parts, in the order in which they run.
func partContests() []contest {
	return []contest{
		{
			name: "outbox-write", brokers: []string{noBroker},
			benchmark: goBenchmark{"forwarding", "BenchmarkCompareWrite"},
			comparisons: []comparison{
				{"exec-event", "exec-hand-event", 0}, {"exec-event", "exec", 0},
				{"queue-event", "queue-hand-event", 0}, {"queue-event", "queue", 0},
			},
		},
		{
			name: "outbox-dispatch", brokers: []string{"kafka"},
			benchmark:   goBenchmark{"forwarding", "BenchmarkCompareDispatch"},
			comparisons: []comparison{{"dispatcher", "hand-dispatcher", 0}, {"dispatcher", "watermill-forwarder", 0}},
		},
		{
			name: "outbox-distant", brokers: []string{"kafka"},
			benchmark:   goBenchmark{"forwarding", "BenchmarkCompareDistant"},
			comparisons: []comparison{{"dispatcher-2ms", "franz-loop-2ms", 0}, {"dispatcher-20ms", "franz-loop-20ms", 0}},
		},
		{
			name: delayContest, brokers: []string{"kafka"},
			benchmark:   goBenchmark{"forwarding", "BenchmarkCompareDelay"},
			comparisons: []comparison{{"dispatcher-steady", "franz-loop-steady", 0}},
		},
		{
			name: "keys", brokers: []string{noBroker},
			benchmark: goBenchmark{"receiving", "BenchmarkCompareKeys"},
			comparisons: []comparison{
				{"insert-key", "insert-hand-key", 0}, {"insert-key", "insert", 0}, {"insert-replay", "insert", 0},
				{"transfer-key", "transfer-hand-key", 0}, {"transfer-key", "transfer", 0}, {"transfer-replay", "transfer", 0},
			},
		},
		{
			name: "webhook-store", brokers: []string{noBroker},
			benchmark: goBenchmark{"receiving", "BenchmarkCompareWebhooks"},
			comparisons: []comparison{
				{"endpoint-8", "hand-endpoint-8", 0}, {"endpoint-8", "bare-endpoint-8", 0},
				{"endpoint-64", "hand-endpoint-64", 0}, {"endpoint-64", "bare-endpoint-64", 1.2},
			},
		},
	}
}

// measurePart runs the Go benchmark of a heat.
func measurePart(ctx context.Context, h heat) (heatResult, error) {
	rates, err := h.contest.benchmark.run(ctx, h.rounds)
	if err != nil {
		return heatResult{}, err
	}
	for _, name := range h.contest.caseNames() {
		if rates[name] == nil {
			return heatResult{}, fmt.Errorf("%s has no case %s, only %v", h.contest.benchmark.name, name, slices.Sorted(maps.Keys(rates)))
		}
		h.cases = append(h.cases, benchCase{Name: name})
		h.rounds = len(rates[name])
	}
	return newHeatResult(h, rates, nil), nil
}

// run returns the rates of all contenders. With zero rounds, the benchmark uses its own number.
func (g goBenchmark) run(ctx context.Context, rounds int) (turns.Rates, error) {
	dir, err := os.MkdirTemp("", "ackafter-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	ratesFile := filepath.Join(dir, "rates.json")

	cmd := exec.CommandContext(ctx, "go", "test", "-v", "-run", "^$", "-bench", "^"+g.name+"$", "-benchtime", "1x")
	cmd.Dir = g.dir
	cmd.WaitDelay = time.Second // the test binary can outlive a killed go command
	cmd.Env = append(cmd.Environ(), turns.RatesFileVariable+"="+ratesFile, fmt.Sprint(turns.RoundsVariable, "=", rounds))
	output, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", g.name, err, output)
	}
	data, err := os.ReadFile(ratesFile)
	if err != nil {
		return nil, fmt.Errorf("%s was skipped or does not exist: %w\n%s", g.name, err, output)
	}

	rates := turns.Rates{}
	decoder := json.NewDecoder(bytes.NewReader(data))
	for decoder.More() { // each sub-benchmark has appended an object
		if err := decoder.Decode(&rates); err != nil {
			return nil, fmt.Errorf("read the rates of %s: %w", g.name, err)
		}
	}
	return rates, nil
}
