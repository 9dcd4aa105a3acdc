package provider

import (
	"io"
	"net/http"
	"time"

	"github.com/ackafter/ackafter/internal/steptrace"
)

// Outage gives each request of a step or compensation its failures, one per attempt. The retries then get past
// that step and fail at the next, so one run can test a whole saga. An Outage serves one run at a time.
//
// The service is the user's mock, which may fail the test if it gets a request that it does not expect. It therefore
// gets only those of a run without faults. All others fail too, such as a lookup.
// The exception is a client's retry outside of a step.
type Outage struct {
	strict   bool // otherwise only the first request with a key of each work fails, once, and no lookup runs after that
	baseline List[Call]
	timeout  time.Duration        // of a run
	pending  map[target][]Failure // has no empty list
	varying  map[Site]bool        // their parameters may come from the clock

	runs     int
	injected int       // in the current run
	began    time.Time // of the current run
}

// target is a request of one message or request.
type target struct {
	work Work
	site Site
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
	o := &Outage{strict: strict, baseline: first, timeout: timeout, pending: map[target][]Failure{}, varying: map[Site]bool{}}
	var planned List[Call]
	for i, c := range first {
		if c.NeedsKey() && !second.Has(c.Repeats) {
			o.varying[c.Site()] = true
		}
		// Without a key, a login cannot be told from the call, except that it comes first.
		mayBeLogin := c.Step.WithoutKeys && first[i+1:].Has(func(later Call) bool { return later.Acts && later.Step.Number == c.Step.Number })
		t := target{c.Attempt.Work, c.Site()}
		if !c.Acts || c.Step.Number == 0 || mayBeLogin || o.pending[t] != nil {
			continue
		}
		if selected := o.selectFor(c, failures, planned); len(selected) > 0 {
			o.pending[t] = selected
			planned = append(planned, c)
		}
	}
	return o
}

// selectFor returns the failures that c gets, given the earlier requests that get some.
func (o *Outage) selectFor(c Call, failures []Failure, planned List[Call]) []Failure {
	switch {
	case o.strict && !planned.Has(func(earlier Call) bool { return earlier.Site() == c.Site() }):
		return List[Failure](failures).Where(func(f Failure) bool { return f.Status != http.StatusConflict || c.NeedsKey() })
	case !o.strict && (!c.NeedsKey() || planned.Has(func(earlier Call) bool { return earlier.Attempt.Work == c.Attempt.Work })):
		return nil
	}
	return failures[:1] // another message may take another branch, but clients wait between their tries
}

// skipsLookup reports whether f finds nothing without being run. The service has not received the call that it looks for.
func (o *Outage) skipsLookup(f steptrace.Func, earlier List[Call]) bool {
	return earlier.Has(func(c Call) bool { return c.Failed() && (!o.strict || c.Step.Func == f) })
}

// NextRun reports whether another run is needed. One is not enough if a step cannot continue after its failure,
// like one without keys.
func (o *Outage) NextRun() bool {
	needed := o.runs == 0 || (len(o.pending) > 0 && o.injected > 0 && o.runs < maxRuns)
	o.runs++
	o.injected = 0
	return needed
}

// NeedsRetry reports whether the attempt has had a failure that the next one gets past.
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
		failure = o.take(target{c.Attempt.Work, c.Site()})
	}
	if failure != (Failure{}) {
		c.Step.cancelAfter(o.timeout / retryingShare)
	}
	return failure
}

// decideAgain returns the failure of c, whose function has already had the given failures.
func (o *Outage) decideAgain(c Call, failed List[Call]) Failure {
	if !c.InStep() && failed.Has(c.Repeats) && o.knowsRoute(c) {
		return Failure{} // outside of a step, no cancellation can end a client's retries
	}
	if len(failed) == maxTries {
		c.Step.cancelAfter(0)
	}
	return failed[0].Failure // the function can learn nothing more, and its client's retries fail too
}

// knowsRoute reports whether the service has got a request like c without faults.
func (o *Outage) knowsRoute(c Call) bool {
	return o.baseline.Has(func(known Call) bool { return known.route() == c.route() })
}

// take removes and returns the next failure of t, if the run has room for it.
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

// cancelAfter ends the retries of the function's client, as the step's own timeout would do later.
func (s Step) cancelAfter(delay time.Duration) {
	if s.cancel != nil {
		time.AfterFunc(delay, s.cancel)
	}
}
