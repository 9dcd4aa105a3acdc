package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/retry/inboxlink"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// latestError returns the suffix that quotes the error of the first of workers that has one.
func latestError(workers ...Worker) string {
	i := slices.IndexFunc(workers, func(w Worker) bool { return w.LastError != "" })
	if i < 0 {
		return ""
	}
	return "; the latest error: " + shortError(workers[i].LastError)
}

// mainError is latestError for an incident. It prefers the largest group of the stored messages.
func (s *Subscriber) mainError() string {
	common := s.commonError
	if common.messages < 2 {
		return latestError(s.Workers...)
	}
	return "; the most frequent error: " + shortError(common.text)
}

func shortError(text string) string {
	if inboxlink.IsNoID(text) {
		return plaintext.Short(text, 600) // the error ends with the message's headers, which show the remedy
	}
	return plaintext.Short(text, 200)
}

// missedID reports whether the latest failure of w was a message without an ID.
func (w Worker) missedID() bool { return inboxlink.IsNoID(w.LastError) }

// Failing reports whether the failure ratio of s is critical.
func (s *Subscriber) Failing() bool {
	return s.RecentFailed >= minFailures && s.FailureRatio >= maxFailureRatio
}

const missingIDAdvice = "Let the producer send an ID, or set MessageID to a function that finds one. See docs/messages.md#if-the-producer-sends-no-id."

// lacksIDs reports whether a worker has stopped for lack of IDs, or most failed messages have none.
func (j *subscriberJudge) lacksIDs() bool {
	stopped := slices.ContainsFunc(j.witnesses(j.now), func(w Worker) bool { return w.LacksIDs })
	return stopped || (j.has(FailureRatio) && j.SetAside.mostLackIDs())
}

func (s SetAside) mostLackIDs() bool { return 2*s.unidentified > s.Failed().N }

func (j *subscriberJudge) failureAdvice() string {
	switch {
	case j.SetAside.mostLackIDs():
		return missingIDAdvice
	case j.Paused():
		return fmt.Sprintf("A %s has not obeyed the pause yet. If that lasts, check its log.", j.words.worker)
	}
	return "If a deployment caused it, pause, deploy a fix, resume, and retry the failed messages."
}

// failuresArePaused reports whether every worker that has failed recently obeys a pause of the whole subscriber.
// Other workers do not count, because one that is deployed during the pause obeys it only from its second heartbeat.
func (j *subscriberJudge) failuresArePaused() bool {
	stillFails := func(w Worker) bool { return w.RecentFailed > 0 && !w.Obeying("") }
	return j.Paused() && !slices.ContainsFunc(j.alive(), stillFails)
}

// failureRatio reports a service that fails most of its messages. A worker that has stopped for lack of
// IDs is reported as blocked instead, because that finding lasts.
func (j *subscriberJudge) failureRatio() {
	stopped := slices.ContainsFunc(j.alive(), func(w Worker) bool { return w.LacksIDs && j.isBlocked(w) })
	reported := j.has(WebhooksUnidentified) && j.SetAside.mostLackIDs()
	if !j.Failing() || j.failuresArePaused() || stopped || reported || j.onlyOneReceiverFails() {
		return
	}
	all := j.items(Count{N: j.RecentFailed + j.RecentHandled}, "failed", "failed")
	text := fmt.Sprintf("%s of the last %s (%s)", Number(j.RecentFailed), all, percent(j.FailureRatio))
	j.add(Critical, FailureRatio, text+j.mainError(), j.failureAdvice())
}

// stuckMessage is critical if nothing has succeeded since the message began to hold up its stream.
func (j *subscriberJudge) stuckMessage() {
	stuck := filter(j.witnesses(j.now), func(w Worker) bool { return w.Stuck != nil })
	if len(stuck) == 0 || j.Paused() || j.has(HandlerHung, WorkerBlocked, FailureRatio) {
		return
	}
	w := slices.MaxFunc(stuck, func(a, b Worker) int { return cmp.Compare(a.Stuck.Seconds, b.Stuck.Seconds) })
	wait := seconds(w.Stuck.Seconds)
	level := Warning
	text := fmt.Sprintf("message %.100q has held up %s for %s", w.Stuck.MessageID, w.Stuck.Stream, Span(wait))
	if !j.succeededDuring(wait) {
		level = Critical
		text += ", and no other has succeeded"
	}
	j.add(level, MessageStuck, text+latestError(w), "Remove the cause of its error, or the lock that it waits for. The worker keeps trying.")
}

// overdueRetries is critical unless messages succeed, as they do while a bulk retry is being drained.
func (j *subscriberJudge) overdueRetries() {
	if j.SetAside.NextAttempt.IsZero() || j.Paused() {
		return
	}
	limits := maxWait[RetriesOverdue]
	switch {
	case j.Idle():
		limits = idleLimits
	case j.succeededWithin(time.Minute):
		limits.critical = 0
	}
	wait := j.now.Sub(j.SetAside.NextAttempt)
	f := Finding{
		Level:      limits.level(wait),
		Code:       RetriesOverdue,
		Subscriber: j.Name,
		Text:       "a retry has been due for " + Span(wait),
		Advice:     fmt.Sprintf("Start a %s, or add more.", j.words.worker),
	}
	if j.timersWait {
		f.Advice = timersAdvice
	}
	j.status.addSymptom(f, j.Subscriber)
}

func (j *subscriberJudge) setAside() {
	s := j.SetAside
	advice := "`ackafter failures` groups them by error."
	var blocked string
	if s.Blocked.N > 0 {
		blocked = "; " + counted(s.Blocked, "later one with the same key is", "later ones with the same keys are") + " blocked"
	}
	if s.RequireAction.N > 0 {
		j.requiresAction(blocked, advice)
		blocked = ""
	}
	switch {
	case s.Retrying.N > 0:
		j.retrying(blocked, advice)
	case s.Blocked.N > 0 && s.Failed().N == 0: // they are being drained, or wait behind a postponed message
		level := Note
		if s.Blocked.N >= minFailures && s.Postponed.N == 0 {
			level = Warning
		}
		j.add(level, Retrying, j.items(s.Blocked, "was", "were")+" blocked by an earlier one with the same key, and will be processed in order", j.blockedAdvice())
	}
}

// blockedAdvice is for messages that no failed one blocks any more.
func (j *subscriberJudge) blockedAdvice() string {
	switch {
	case j.Paused():
		return "They wait for the end of the pause."
	case len(j.Pauses) > 0:
		return "Those of a paused topic wait for the end of its pause."
	case j.hasEnded():
		return fmt.Sprintf("They wait until a %s runs.", j.words.worker)
	}
	return "Running workers need no help with that: the number falls once the earlier message has succeeded."
}

// requiresAction is a note if the messages only lack an ID, and an earlier finding reports that.
func (j *subscriberJudge) requiresAction(blocked, advice string) {
	s := j.SetAside
	level := Warning
	text := j.items(s.RequireAction, "requires", "require") + " action" + blocked
	switch reported := j.has(WebhooksUnidentified) || (j.has(FailureRatio, WorkerBlocked) && j.lacksIDs()); {
	case reported && s.unidentified == s.RequireAction.N:
		level = Note
	case !reported && !j.has(FailureRatio): // which quotes the error itself
		text += latestError(filter(j.Workers, Worker.missedID)...)
	}
	switch {
	case s.hasUnsettled:
		text += "; at least one has stopped at an external call, so money may have moved"
		if s.lacksLifetime {
			advice = steprow.LifetimeAdvice + " Otherwise, " + advice
		}
		advice += " Settle such a step before you retry its message, which shows the command."
	case s.hasSettled:
		text += "; at least one has stopped at a step that is now resolved"
		advice += " Retry the message, without editing it."
	}
	j.add(level, RequiresAction, text, advice)
}

// retrying needs attention if the failed messages are many or old, or if nothing else succeeds.
func (j *subscriberJudge) retrying(blocked, advice string) {
	s := j.SetAside
	text := j.items(s.Retrying, "has", "have") + " failed and will be retried"
	level := Warning
	switch age := j.now.Sub(s.RetryingSince); {
	case !s.RetryingSince.IsZero() && age >= maxWait[Retrying].warning:
		text += "; the oldest has been failing for " + Span(age)
	case s.Retrying.N+s.Blocked.N >= minFailures:
	case len(j.standstill.keys) > 1 || j.isOutage(j.standstill):
		text += "; none has succeeded since"
	default:
		level = Note
	}
	if j.has(FailureRatio) {
		level = Note
	}
	j.add(level, Retrying, text+blocked, advice)
}
