//go:build unix

package main

import (
	"slices"
	"strings"
)

// job is one run of go test.
type job struct {
	module, dir string // relative to the checkout
	run, skip   string // the go test flags, if not empty
}

// make test covers the main module, except for the trees in notQuick. From those it adds the
// packages in alsoQuick, and the tests of a crash before the acknowledgement on each real broker.
var (
	notQuick  = []string{"examples", "test", "internal/cmd", "internal/testutil"}
	alsoQuick = []string{"test/architecture", "test/conformance", "test/simulation"}
)

const (
	crashPackage = "test/e2e"
	crashTests   = "^(TestKilledBetweenCommitAndAckTakesEffectOnce|TestKafkaKilledWithAGap)$"
)

// heavy packages can occupy a small machine alone, because they generate load, compile programs or
// restart brokers or run a browser. They start in this order.
var heavy = []string{
	"test/e2e", "brokers/kafka", "examples/chaos", "otel", "test/docs", "test/compat", "test/soak", "test/recovery",
	"test/debezium", "test/interop/browser", "bench",
}

// slow packages start before the other light ones, so that the run does not end with one of them alone.
var slow = []string{
	"inbox", "outbox", "examples/stripe", "brokers/rabbitmq", "test/simulation", "consumer", "workers",
	"brokers/nats", "brokers/sqs", "brokers/pubsub", "consumer/consumertest", "cmd/ackafter/internal/doctor",
}

// quickJobs returns the part of the main module's packages that make test runs.
func quickJobs(all []job) (jobs []job) {
	for _, j := range all {
		switch {
		case j.dir == crashPackage:
			j.run = crashTests
			jobs = append(jobs, j)
		case inAny(j.dir, alsoQuick) || !inAny(j.dir, notQuick):
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// remainingJobs returns what is left of all after make test, which ran the given directories
// but left some of their tests.
func remainingJobs(all []job, ran []string, left map[string][]string) (jobs []job) {
	for _, j := range all {
		switch {
		case !slices.Contains(ran, j.dir):
		case j.dir == crashPackage:
			j.skip = crashTests
		case len(left[j.dir]) > 0:
			j.run = "^(" + strings.Join(left[j.dir], "|") + ")$"
		default:
			continue
		}
		jobs = append(jobs, j)
	}
	return jobs
}

func inAny(dir string, trees []string) bool {
	return slices.ContainsFunc(trees, func(tree string) bool { return strings.HasPrefix(dir+"/", tree+"/") })
}

// queues divides jobs into heavy and light ones, each in the order in which they start.
func queues(jobs []job) (heavyJobs, lightJobs []job) {
	first := slices.Concat(heavy, slow)
	rank := func(j job) int {
		if i := slices.Index(first, j.dir); i >= 0 {
			return i
		}
		return len(first)
	}
	for _, j := range slices.SortedStableFunc(slices.Values(jobs), func(a, b job) int { return rank(a) - rank(b) }) {
		if slices.Contains(heavy, j.dir) {
			heavyJobs = append(heavyJobs, j)
		} else {
			lightJobs = append(lightJobs, j)
		}
	}
	return heavyJobs, lightJobs
}
