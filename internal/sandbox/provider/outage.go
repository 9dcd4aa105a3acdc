package provider

import (
	"io"
	"time"

	"github.com/ackafter/ackafter/internal/tracing/steptrace"
)

// Outage makes the requests of steps and compensations fail, as its plan says. Each attempt gets at most one planned
// failure. Once a step has had all of them, the next attempt reaches the following step, so one run can test a whole saga.
// An Outage serves one run at a time.
//
// The user's mock may fail the test for a request that it does not expect. After a failure, Outage therefore also fails
// each request that the runs without faults have not sent, such as that of a lookup.
type Outage struct {
	strict   bool          // is Case.Strict
	baseline List[Call]    // the requests of a run without faults
	timeout  time.Duration // of a run
	pending  plan          // the failures that have not been injected yet
	varying  map[Site]bool // their parameters may come from the clock

	runs     int
	injected int       // in the current run
	began    time.Time // of the current run
}

// These limits keep a long series of steps, and a client that never gives up, from outlasting the test.
const (
	maxFailures = 40 // in one run
	maxRuns     = 12
	maxTries    = 10 // of a client, in one attempt

	failingShare  = 4 // no new failure begins after a quarter of the timeout
	retryingShare = 8 // a client may retry for an eighth of it
)

// NewOutage returns an Outage for the requests of two runs without faults.
func NewOutage(first, second List[Call], timeout time.Duration, failures []Failure, strict bool) *Outage {
	o := &Outage{strict: strict, baseline: first, timeout: timeout, varying: map[Site]bool{}}
	if strict {
		o.pending = strictPlan(first, failures)
	} else {
		o.pending = briefPlan(first, failures[0])
	}
	for _, c := range first {
		if c.NeedsKey() && !second.Has(c.Repeats) {
			o.varying[c.Site()] = true
		}
	}
	return o
}

// skipsLookup reports whether the lookup f must find nothing without being run. That result is right, because a failed
// request never reaches the mock. With Strict, f first runs once and fails, which tests how it reports an error.
func (o *Outage) skipsLookup(f steptrace.Func, earlier List[Call]) bool {
	failed := earlier.Where(Call.Failed)
	if o.strict {
		return failed.Has(func(c Call) bool { return c.Step.Func == f })
	}
	return len(failed) > 0
}

// NextRun reports whether the test needs another run to inject the remaining failures. A step without keys, for example,
// gets only one failure per run, because it then waits for an operator.
func (o *Outage) NextRun() bool {
	needed := o.runs == 0 || (len(o.pending) > 0 && o.injected > 0 && o.runs < maxRuns)
	o.runs++
	o.injected = 0
	return needed
}

// NeedsRetry reports whether the attempt has had a planned failure. The kit must then retry its message or request.
func (o *Outage) NeedsRetry(attempt Log) bool {
	return attempt.Calls.Has(func(c Call) bool { return c.Failure.planned })
}

// BeforeRetry waits until time.Now().Unix() has changed, if a parameter of the attempt may come from the clock.
func (o *Outage) BeforeRetry(attempt Log) {
	if attempt.Calls.Has(func(c Call) bool { return o.varying[c.Site()] }) {
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	}
	for _, c := range attempt.Calls {
		delete(o.varying, c.Site())
	}
}

// decide returns the failure of c, which follows the earlier calls of its run.
func (o *Outage) decide(c Call, earlier List[Call]) Failure {
	if len(earlier) == 0 {
		o.began = time.Now()
	}
	inRun := earlier.Where(Call.Failed)
	inAttempt := inRun.Where(func(e Call) bool { return e.Attempt == c.Attempt })
	inStep := inAttempt.Where(func(e Call) bool { return e.Step.Number == c.Step.Number })
	if len(inStep) > 0 {
		return o.decideAgain(c, inStep)
	}

	var failure Failure
	switch {
	case len(inRun) > 0 && c.Step.Kind == steptrace.Lookup:
		failure = inRun[len(inRun)-1].Failure
	case len(inRun) > 0 && !o.knowsRoute(c):
		failure = Failure{err: io.ErrUnexpectedEOF}
	case len(inAttempt) == 0 && c.Acts:
		failure = o.take(c.target())
	}
	if failure != (Failure{}) {
		c.Step.cancelAfter(o.timeout / retryingShare)
	}
	return failure
}

// decideAgain returns the failure of c, whose function has already sent the given failed requests in this attempt.
// It repeats the first failure, so that a client's own retries cannot hide that failure from the function.
func (o *Outage) decideAgain(c Call, failed List[Call]) Failure {
	if !c.InStep() && failed.Has(c.Repeats) && o.knowsRoute(c) {
		return Failure{} // c lacks the context of a step, so only a success can end its client's retries
	}
	if len(failed) == maxTries {
		c.Step.cancelAfter(0)
	}
	return failed[0].Failure
}

// knowsRoute reports whether the service has got a request like c without faults.
func (o *Outage) knowsRoute(c Call) bool {
	return o.baseline.Has(func(known Call) bool { return known.route() == c.route() })
}

// take removes and returns the next planned failure of t. It returns none once the run has reached a limit.
func (o *Outage) take(t target) Failure {
	failures := o.pending[t]
	if len(failures) == 0 || o.injected == maxFailures || time.Since(o.began) > o.timeout/failingShare {
		return Failure{}
	}
	o.injected++
	o.pending[t] = failures[1:]
	if len(failures) == 1 {
		delete(o.pending, t)
	}
	failure := failures[0]
	failure.planned = true
	return failure
}

// cancelAfter cancels the context of s, which ends its client's retries sooner than the step's timeout would.
func (s Step) cancelAfter(delay time.Duration) {
	if s.cancel != nil {
		time.AfterFunc(delay, s.cancel)
	}
}
