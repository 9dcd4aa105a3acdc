package consumertest

import (
	"bytes"
	"slices"

	"github.com/ackafter/ackafter/consumer"
)

// concurrentRuns is how often raceAllWorkers tries, because it leaves the interleaving to chance.
const concurrentRuns = 5

const workersHint = `If another order of the messages gives this result, and that is correct, list ` + reorderFault + ` in Case.Except.
Otherwise check for a variable that the workers share. If there is none, the cause is in the SQL.
`

// raceAllWorkers handles all messages with the configured number of workers. Unlike the pairs, that covers every
// message, and the memory that those workers share. It can judge only a result that does not depend on the order.
func (sc *scenario) raceAllWorkers() {
	fx := sc.fixture
	if !fx.concurrent || slices.Contains(fx.Except, reorderFault) {
		return
	}
	for range concurrentRuns {
		r := fx.newRun(sc.t)
		r.process(workerOptions{concurrent: true})
		// A correct handler can meet a busy lock, or get a message too early. It then succeeds when it runs alone.
		if r.forget(consumer.ReasonFailed, consumer.ReasonWaiting, consumer.ReasonBehind) {
			r.process(workerOptions{single: true})
		}
		diff := fx.diff(fx.baseline, r.outcome())
		if diff == "" {
			continue
		}
		if fx.diff(fx.baseline, r.rerunInSameOrder()) == "" && sc.rerunWithEachFirst() {
			sc.report("With all of Config.Workers, the result differs from handling the messages one at a time (- missing, + extra):\n\n"+
				indent(diff), workersHint+sc.hint)
		}
		return
	}
}

// maxOvertakers limits the messages that rerunWithEachFirst tries, because each needs a run.
const maxOvertakers = 20

// rerunWithEachFirst lets each message overtake the others, and reports whether the result always equals the baseline.
// A handlingOrder cannot place a handler that has locked nothing, such as a debit that has found no funds yet.
func (sc *scenario) rerunWithEachFirst() (same bool) {
	fx := sc.fixture
	for i := 1; i < min(len(fx.Messages), maxOvertakers); i++ {
		r := fx.newRun(sc.t)
		r.process(workerOptions{single: true, source: newSource(movedToFront(fx.Messages, i)...)})
		if fx.diff(fx.baseline, r.outcome()) != "" {
			return false
		}
	}
	return true
}

// movedToFront returns a copy of ms in which only messages with its own key precede the one at index.
func movedToFront(ms []*consumer.Message, index int) []*consumer.Message {
	var sameKey, overtaken []*consumer.Message
	for _, m := range ms[:index] {
		if len(m.Key) > 0 && bytes.Equal(m.Key, ms[index].Key) {
			sameKey = append(sameKey, m)
		} else {
			overtaken = append(overtaken, m)
		}
	}
	return slices.Concat(sameKey, ms[index:index+1], overtaken, ms[index+1:])
}
