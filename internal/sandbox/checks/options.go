package checks

import (
	"fmt"

	"github.com/ackafter/ackafter/internal/sandbox"
	"github.com/ackafter/ackafter/internal/sandbox/provider"
	"github.com/ackafter/ackafter/internal/tracing/steptrace"
)

// repeatedName reports an attempt that asks again for a finished step. Package steps cannot reject that if the
// step has neither the handler's context nor its scope.
func repeatedName(r sandbox.Record) (found []Finding) {
	for _, s := range r.Steps.Where(func(s provider.Step) bool { return hasEffect(s) || isRefusal(s) }) {
		later := r.Steps[s.Number:].Where(func(l provider.Step) bool { return l.StepID == s.StepID && l.Attempt == s.Attempt })
		asksAgain := later.Has(func(l provider.Step) bool { return l.Kind == steptrace.Do && !l.ReuseOutcome })
		startsOver := later.Has(func(l provider.Step) bool { return l.Kind == steptrace.Call || isUndo(l) })
		if asksAgain && !startsOver {
			found = append(found, Finding{
				Problem: fmt.Sprintf("the name of %s is used twice for %s, so the second steps.Do made no call.", s, s.Attempt.Work),
				Remedy:  "In a loop, add the item's ID to the name. If both mean the same call, pass steps.ReuseOutcome().",
				Rule:    RuleStep,
			})
		}
	}
	return found
}

// laterUndo reports the compensation of another message's step. Package steps cannot reject that if Undo lacks the
// handler's context.
func laterUndo(r sandbox.Record) (found []Finding) {
	for _, s := range r.Steps.Where(func(s provider.Step) bool { return s.Kind == steptrace.Compensation }) {
		asked := r.Steps.Where(func(do provider.Step) bool { return do.Kind == steptrace.Do && do.StepID == s.StepID })
		isOwn := asked.Has(func(do provider.Step) bool { return do.Attempt.Work == s.Attempt.Work })
		if len(asked) == 0 || isOwn || s.HasLookup || s.WithinRetention {
			continue
		}
		found = append(found, Finding{
			Problem: fmt.Sprintf("%s undoes the step %q of %s. Once that step has expired, Undo would compensate nothing.",
				s.Attempt.Work, s.Name, asked[0].Attempt.Work),
			Remedy: "Make the compensation a step of its own. If it cannot come later than Config.Retention, pass steps.WithinRetention().",
			Rule:   ruleLaterUndo,
		})
	}
	return found
}

// uncertainDecline only warns, because an operator is the right remedy for a provider that validates a request
// before it checks the key.
func uncertainDecline(r sandbox.Record) (found []Finding) {
	for _, s := range r.Steps.Where(isRefusal) {
		if s.WithoutKeys || s.HasLookup || s.ReplaysRefusals {
			continue
		}
		found = append(found, Finding{
			Problem: fmt.Sprintf("%s was declined for %s. After a timeout, a 429 or a crash, that decline would need an operator,\n"+
				"because a provider may decline a retry whose first call has used up the money.", s, s.Attempt.Work),
			Remedy:  "If the provider checks the key before the request, as Stripe does, pass steps.ReplaysRefusals(). Otherwise pass a steps.Lookup.",
			Rule:    ruleDecline,
			Warning: warnUncertainDecline.of(s.Name),
		})
	}
	return found
}
