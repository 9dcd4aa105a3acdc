package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// contest is a set of cases that take turns with each other. Ratios exist only within a contest.
type contest struct {
	name        string
	brokers     []string
	workers     []int // nil means one
	rounds      int
	comparisons []comparison
	// unpaired lists cases that appear in no comparison.
	unpaired []string
	// middle times only the middle of each turn, for cases that wait for a poll at its start or end.
	middle bool
	// counts and background add the traffic during and between turns to the manual.
	counts, background bool
}

// comparison is the ratio of two cases. goal, if not zero, is its minimum.
type comparison struct {
	name, baseline string
	goal           float64
}

func bothBrokers() []string { return []string{"rabbitmq", "kafka"} }

func allContests() []contest {
	// Where the database is the subject, the faster broker is enough.
	kafka := []string{"kafka"}
	return []contest{
		{name: "throughput", brokers: bothBrokers(), workers: []int{1, 4}, rounds: 30, comparisons: []comparison{
			{"maxbatch-1", "hand", 1}, {"maxbatch-1", "watermill", 0}, {"queued-1", "hand", 0},
			{"maxbatch-100", "watermill", 0}, {"queued", "watermill", 0}, {"batchhandler", "watermill", 0},
			{"maxbatch-100", "group-ceiling", 0}, {"queued", "queued-ceiling", 0}, {"batchhandler", "queued-ceiling", 0},
		}},
		{name: "app", brokers: bothBrokers(), rounds: 60, counts: true, comparisons: []comparison{
			{"app-1", "maxbatch-1", 0.95}, {"app-queued", "queued", 0.9},
		}},
		{name: "readme", brokers: bothBrokers(), rounds: 12, middle: true, counts: true, comparisons: []comparison{
			{"readme-1ms", "hand-10-1ms", 1.5}, {"readme-1ms", "river-10-1ms", 1}, {"readme-1ms", "dbos-10-1ms", 1},
		}},
		{name: "protections", brokers: kafka, rounds: 120, counts: true, background: true, comparisons: []comparison{
			{"rewind-1", "maxbatch-1", 0.97}, {"rewind-queued", "queued", 0.97},
			{"maxbatch-1", "no-heartbeats-1", 0.99}, {"queued", "no-heartbeats-queued", 0.99},
		}},
		{name: "distance", brokers: bothBrokers(), rounds: 30, counts: true, comparisons: []comparison{
			{"maxbatch-1-1ms", "watermill-1ms", 0}, {"queued-1ms", "watermill-1ms", 0},
			{"ordered-1ms", "queued-1ms", 0.85}, {"hot-key-1ms", "queued-1ms", 0.5},
		}},
		{name: "recovery", brokers: kafka, rounds: 15, middle: true, counts: true, comparisons: []comparison{
			{"behind-1-1ms", "ordered-1-1ms", 1}, {"behind-1ms", "ordered-1ms", 1},
			{"hot-key-behind-1ms", "hot-key-1ms", 1}, {"retried-1ms", "queued-1ms", 1},
		}},
		{name: "workloads", brokers: bothBrokers(), rounds: 30, comparisons: []comparison{
			{"duplicates-10", "maxbatch-100", 0.9}, {"duplicates-only", "maxbatch-100", 3},
			{"failing-1", "maxbatch-100", 0.5}, {"refused-1", "maxbatch-100", 0}, {"queueone", "queued", 0.85},
		}},
		{name: "large-table", brokers: kafka, rounds: 30, comparisons: []comparison{
			{"old-rows-10m", "maxbatch-100", 0.6}, {"uuidv7-old-10m", "uuidv7", 0.9},
		}},
		{name: "delay", brokers: bothBrokers(), rounds: 20, unpaired: []string{"latency-1", "latency-100"}},
		{name: "peers", brokers: kafka, rounds: 12, middle: true, comparisons: peerComparisons("")},
		{name: "peers-1ms", brokers: kafka, rounds: 12, middle: true, comparisons: peerComparisons("-1ms")},
	}
}

func peerComparisons(suffix string) []comparison {
	var all []comparison
	for _, pair := range [][2]string{
		{"ackafter-default", "river-default"}, {"ackafter-default", "dbos-default"},
		{"ackafter-default", "river-tuned"}, {"ackafter-default", "dbos-tuned"},
		{"ackafter-workers", "river-tuned"}, {"ackafter-workers", "dbos-tuned"},
		{"ackafter-tuned", "river-tuned"}, {"ackafter-tuned", "dbos-tuned"},
	} {
		all = append(all, comparison{name: pair[0] + suffix, baseline: pair[1] + suffix})
	}
	return all
}

func contestNames() []string {
	var names []string
	for _, c := range allContests() {
		names = append(names, c.name)
	}
	return names
}

func (c contest) has(name string) bool {
	return slices.Contains(c.unpaired, name) ||
		slices.ContainsFunc(c.comparisons, func(q comparison) bool { return q.name == name || q.baseline == name })
}

// heat is one run of a contest, with one broker and one number of workers.
type heat struct {
	contest contest
	Broker  string
	Workers int
	Rounds  int
	Cases   []benchCase
	// Spare is the number of messages that stay in each queue, so that the broker keeps delivering
	// until the last turn.
	Spare    int
	Profiles string
}

func (h heat) String() string { return fmt.Sprintf("%s: %s ×%d", h.contest.name, h.Broker, h.Workers) }

// selectHeats returns the heats that the options select.
func selectHeats(o options) []heat {
	var heats []heat
	for _, c := range allContests() {
		workers := c.workers
		if workers == nil {
			workers = []int{1}
		}
		for _, broker := range c.brokers {
			for _, n := range workers {
				h := heat{contest: c, Broker: broker, Workers: n, Rounds: cmp.Or(o.rounds, c.rounds), Spare: prefetch, Profiles: o.profiles}
				h.Cases = h.selectCases(o)
				if selects(o.contests, c.name) && selects(o.brokers, broker) && selects(o.workers, strconv.Itoa(n)) && len(h.Cases) > 0 {
					heats = append(heats, h)
				}
			}
		}
	}
	return heats
}

func (h heat) selectCases(o options) []benchCase {
	var cases []benchCase
	for _, c := range allCases() {
		if !h.contest.has(c.Name) || !selects(o.cases, c.Name) || slices.Contains(o.skip, c.Name) {
			continue
		}
		c.Broker = h.Broker
		c.Workers = h.Workers
		perWorker := float64(c.Turn) * o.scale
		if h.Workers > 1 {
			perWorker /= 2 // four workers are about twice as fast as one
		}
		c.Turn = max(1, int(perWorker)) * h.Workers
		cases = append(cases, c)
	}
	return cases
}

// selects reports whether a flag's list, in which nothing means everything, includes name.
func selects(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }
