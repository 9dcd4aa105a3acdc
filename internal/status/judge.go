package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/heartbeat"
	"github.com/ackafter/ackafter/internal/plaintext"
)

// Level is the severity of a finding.
type Level string

// Critical means that work has stopped or is failing, and Warning that an operator should look soon.
// A Note needs no attention. OK is the level of a subscriber without findings.
const (
	Critical Level = "critical"
	Warning  Level = "warning"
	Note     Level = "note"
	OK       Level = "ok"
)

func (l Level) rank() int { return slices.Index([]Level{Critical, Warning, Note, OK}, l) }

// Code identifies a type of finding. Scripts and alert rules match these values.
type Code string

// The codes of all findings.
const (
	NoWorkers       Code = "no_workers"
	WorkerLost      Code = "worker_lost"
	HandlerHung     Code = "handler_hung"
	WorkerBlocked   Code = "worker_blocked"
	FailureRatio    Code = "failure_ratio"
	BacklogGrowing  Code = "backlog_growing"
	Paused          Code = "paused"
	RequiresAction  Code = "requires_action"
	Retrying        Code = "retrying"
	RetriesOverdue  Code = "retries_overdue"
	EventsWaiting   Code = "events_waiting"
	WebhooksWaiting Code = "webhooks_waiting"
	OpenSteps       Code = "open_steps"
	RetentionIdle   Code = "retention_idle"
	Incomplete      Code = "incomplete"
)

// Finding is something that an operator should know.
type Finding struct {
	Level Level `json:"level"`
	Code  Code  `json:"code"`
	// Subscriber is empty if the finding concerns none.
	Subscriber string `json:"subscriber,omitempty"`
	// Subject is what the finding is about, for display.
	Subject string `json:"subject"`
	Text    string `json:"text"`
	// Advice is the next step.
	Advice string `json:"advice,omitempty"`
}

// NeedsAttention reports whether f makes `ackafter status` fail.
func (f Finding) NeedsAttention() bool { return f.Level == Critical || f.Level == Warning }

// The thresholds of all findings.
const (
	// grace is how long a subscriber may have no worker after a clean stop, or a worker may wait for a
	// dependency. It covers a restart and a rebalance.
	grace = 20 * time.Second
	// lostFor is how long a crash is reported.
	lostFor = 10 * time.Minute

	maxFailureRatio = 0.5
	minFailures     = 10

	// A growing backlog counts once it has minLag messages, and would take minLagTime to handle.
	minLag     = 100
	minLagTime = 10 * time.Second

	waitingWarning  = time.Minute
	waitingCritical = 5 * time.Minute
	retriesOverdue  = 15 * time.Minute
	pauseWarning    = time.Hour
	stepsWarning    = 15 * time.Minute
)

// MaxCleanerIdle is how long retention may go without a cleaner's pass before that is reported.
const MaxCleanerIdle = 48 * time.Hour

// judge sets Findings, OK and the level of each subscriber.
func (s *Status) judge() {
	s.Findings = []Finding{}
	for _, sub := range s.All() {
		j := subscriberJudge{Subscriber: sub, now: s.At}
		j.run()
		sub.Level = OK
		for _, f := range j.findings {
			if f.Level.rank() < sub.Level.rank() {
				sub.Level = f.Level
			}
		}
		s.Findings = append(s.Findings, j.findings...)
	}
	s.judgeWebhooks()
	s.judgeSteps()
	s.judgeRetention()
	s.judgeCompleteness()
	slices.SortStableFunc(s.Findings, func(a, b Finding) int { return cmp.Compare(a.Level.rank(), b.Level.rank()) })
	s.OK = !slices.ContainsFunc(s.Findings, Finding.NeedsAttention)
}

// waitingLevel returns the level of a queue whose oldest row has waited for age.
func waitingLevel(age time.Duration) Level {
	switch {
	case age >= waitingCritical:
		return Critical
	case age >= waitingWarning:
		return Warning
	}
	return OK
}

func (s *Status) judgeWebhooks() {
	for _, w := range s.Webhooks {
		if level := waitingLevel(s.At.Sub(w.Oldest)); level != OK {
			s.Findings = append(s.Findings, Finding{
				Level: level, Code: WebhooksWaiting, Subject: "webhooks/" + w.Source,
				Text:   fmt.Sprintf("%s for a worker, the oldest for %s", counted(w.Count, "webhook waits", "webhooks wait"), s.Age(w.Oldest)),
				Advice: "Start or resume the worker of this source.",
			})
		}
	}
}

func (s *Status) judgeSteps() {
	if open := s.OpenSteps; !open.Oldest.IsZero() && s.At.Sub(open.Oldest) >= stepsWarning {
		s.Findings = append(s.Findings, Finding{
			Level: Warning, Code: OpenSteps, Subject: "steps",
			Text:   fmt.Sprintf("%s an unknown outcome, the oldest for %s", counted(open.Count, "external call has", "external calls have"), s.Age(open.Oldest)),
			Advice: "List them with `ackafter steps`.",
		})
	}
}

func (s *Status) judgeRetention() {
	add := func(text, advice string) {
		s.Findings = append(s.Findings, Finding{Level: Warning, Code: RetentionIdle, Subject: "retention", Text: text, Advice: advice})
	}
	r := s.Retention
	if r.expires() && !r.CleanedAt.IsZero() && s.At.Sub(r.CleanedAt) >= MaxCleanerIdle {
		add("no cleaner has run for "+s.Age(r.CleanedAt), "Start one, or run `ackafter retention run`.")
	}
	i := slices.IndexFunc(r.Cleaners, func(w Worker) bool { return w.Presence == Alive && w.Reason != "" })
	if i >= 0 {
		add(fmt.Sprintf("the cleaner on %s fails: %s", r.Cleaners[i].Process(), r.Cleaners[i].Reason), "")
	}
}

func (s *Status) judgeCompleteness() {
	add := func(text, advice string) {
		s.Findings = append(s.Findings, Finding{Level: Note, Code: Incomplete, Subject: "status", Text: text, Advice: advice})
	}
	if len(s.Unreadable) > 0 {
		add("this role cannot read all rows of "+strings.Join(s.Unreadable, ", "), "`ackafter grants ROLE --uses viewer` prints the privileges.")
	}
	if !s.heartbeats && !slices.Contains(s.Unreadable, "workers") {
		add("workers are unknown, because the table for heartbeats is not installed", "Run `ackafter migrate`.")
	}
}

// subscriberJudge collects the findings of one subscriber or destination.
type subscriberJudge struct {
	*Subscriber
	now      time.Time
	findings []Finding
}

// run adds causes before their symptoms.
func (j *subscriberJudge) run() {
	j.missingWorkers()
	j.hungHandlers()
	j.blockedWorkers()
	j.failureRatio()
	j.pauses()
	j.backlog()
	j.events()
	j.setAside()
}

func (j *subscriberJudge) add(level Level, code Code, text, advice string) {
	j.findings = append(j.findings, Finding{Level: level, Code: code, Subscriber: j.Name, Subject: Label(j.Name), Text: text, Advice: advice})
}

func (j *subscriberJudge) age(t time.Time) string { return Span(j.now.Sub(t)) }

// noun returns the word for a worker of this subscriber.
func (j *subscriberJudge) noun() string {
	if j.IsDestination() {
		return "dispatcher"
	}
	return "worker"
}

// items returns c followed by the word for this subscriber's messages, and by a verb that agrees.
func (j *subscriberJudge) items(c Count, singular, plural string) string {
	if j.IsDestination() {
		return counted(c, "event "+singular, "events "+plural)
	}
	return counted(c, "message "+singular, "messages "+plural)
}

func (j *subscriberJudge) missingWorkers() {
	switch {
	case len(j.Workers) == 0:
	case j.Unreported:
		j.add(Note, Incomplete, "messages are handled by workers that send no heartbeats",
			"Upgrade them, and grant their role the table workers.")
	case j.Running > 0:
		j.lostWorkers()
	case j.Workers[0].Presence != Stopped || j.now.Sub(j.Workers[0].SeenAt) >= grace:
		j.add(Critical, NoWorkers, fmt.Sprintf("no %s is running: the last one, %s", j.noun(), j.ending(j.Workers[0])),
			"Start one. If it is no longer needed, use `ackafter retire`.")
	}
}

// ending describes how w ended.
func (j *subscriberJudge) ending(w Worker) string {
	switch w.Presence {
	case Stopped:
		return fmt.Sprintf("on %s, was shut down %s ago", w.Process(), j.age(w.SeenAt))
	case Failed:
		return fmt.Sprintf("on %s, failed %s ago: %s", w.Process(), j.age(w.SeenAt), plaintext.Short(w.Reason, 200))
	}
	return fmt.Sprintf("on %s, stopped responding %s ago without shutting down", w.Process(), j.age(w.SeenAt))
}

// lostWorkers reports recent crashes. They need attention until as many workers have started since.
func (j *subscriberJudge) lostWorkers() {
	var lost []Worker // the latest first
	for _, w := range j.Workers {
		if (w.Presence == Lost || w.Presence == Failed) && j.now.Sub(w.SeenAt) < lostFor {
			lost = append(lost, w)
		}
	}
	if len(lost) == 0 {
		return
	}
	// A replacement may itself have crashed, so every later start counts.
	level := Note
	for i, w := range lost {
		starts := 0
		for _, other := range j.Workers {
			if other.StartedAt.After(w.SeenAt) {
				starts++
			}
		}
		if starts <= i {
			level = Warning
		}
	}
	text := fmt.Sprintf("a %s, %s", j.noun(), j.ending(lost[0]))
	if len(lost) > 1 {
		text = fmt.Sprintf("%d %ss have crashed: the latest, %s", len(lost), j.noun(), j.ending(lost[0]))
	}
	j.add(level, WorkerLost, text, "Look for an out-of-memory kill, a panic or a failed node.")
}

// isHung ignores a paused worker's earlier call, which it will not repeat for now.
func isHung(w Worker) bool { return w.Hung != nil && (w.Longest != nil || !w.Obeying("")) }

func (j *subscriberJudge) hungHandlers() {
	hung := slices.DeleteFunc(j.alive(), func(w Worker) bool { return !isHung(w) })
	if len(hung) == 0 {
		return
	}
	call := "handler"
	if j.IsDestination() {
		call = "publisher"
	}
	worst := slices.MaxFunc(hung, func(a, b Worker) int { return cmp.Compare(a.Hung.Seconds, b.Hung.Seconds) })
	text := fmt.Sprintf("a %s is hung on %s: a call for %.100q has not returned within %s",
		call, worst.Process(), worst.Hung.MessageID, Span(seconds(worst.Hung.Seconds)))
	j.add(Critical, HandlerHung, text+j.others(len(hung)), "Check what it calls. `kill -QUIT` prints the stacks and ends the process.")
}

// others returns the suffix for a finding that describes one of n workers.
func (j *subscriberJudge) others(n int) string {
	if n == 1 {
		return ""
	}
	return fmt.Sprintf(" (%d of %d %ss are affected)", n, j.Running, j.noun())
}

func isBlocked(w Worker) bool {
	switch consumer.State(w.State) {
	case consumer.Stalled:
		return !isHung(w)
	case consumer.Paused:
		return !w.Obeying("") && seconds(w.StateSeconds) >= grace
	}
	return false
}

func (j *subscriberJudge) blockedWorkers() {
	if j.waitingRewind() {
		return
	}
	if blocked := slices.DeleteFunc(j.alive(), func(w Worker) bool { return !isBlocked(w) }); len(blocked) > 0 {
		level := Warning
		if len(blocked) == j.Running {
			level = Critical
		}
		w := blocked[0]
		condition := w.State
		if consumer.State(w.State) == consumer.Paused {
			condition = "waiting" // an operator's pause has its own finding
		}
		text := fmt.Sprintf("the %s on %s has been %s for %s: %s", j.noun(), w.Process(), condition, Span(seconds(w.StateSeconds)), w.Reason)
		j.add(level, WorkerBlocked, text+j.others(len(blocked)), "It continues by itself when that wait ends. If it does not, its log names the cause.")
		return
	}
	if i := slices.IndexFunc(j.Workers, func(w Worker) bool { return w.Presence == Alive && w.Unstored > 0 }); i >= 0 {
		text := fmt.Sprintf("the worker on %s holds a message that it can neither process nor set aside", j.Workers[i].Process())
		j.add(Critical, WorkerBlocked, text, "Its log names the message and the cause.")
	}
}

// Failing reports whether the failure ratio of s is critical.
func (s *Subscriber) Failing() bool {
	return s.RecentFailed >= minFailures && s.FailureRatio >= maxFailureRatio
}

func (j *subscriberJudge) failureRatio() {
	if j.Failing() {
		text := fmt.Sprintf("%s of the last %s", Number(j.RecentFailed), j.items(Count{N: j.RecentFailed + j.RecentHandled}, "failed", "failed"))
		j.add(Critical, FailureRatio, text+" ("+j.FailingText()+")", "If a deployment caused it, pause, deploy a fix, resume, and retry the failed messages.")
	}
}

func (j *subscriberJudge) pauses() {
	for _, p := range j.Pauses {
		level := Note
		if j.now.Sub(p.Since) >= pauseWarning {
			level = Warning
		}
		text := fmt.Sprintf("paused by %s %s ago: %s", p.Actor, j.age(p.Since), p.Reason)
		if p.Topic != "" {
			text = fmt.Sprintf("topic %q was %s", p.Topic, text)
		}
		ignoring := slices.DeleteFunc(j.alive(), func(w Worker) bool { return w.Obeying(p.Topic) })
		if len(ignoring) > 0 && j.now.Sub(p.Since) >= heartbeat.Timeout {
			level = Warning
			text += fmt.Sprintf("; the %s on %s has not obeyed%s", j.noun(), ignoring[0].Process(), j.others(len(ignoring)))
		}
		j.add(level, Paused, text, "")
	}
}

func (j *subscriberJudge) backlog() {
	if len(j.Pauses) > 0 {
		return
	}
	advice := "Add workers, or find what slows the handler down."
	switch {
	case j.SetAside.Blocked.N > 0:
		advice = "Messages are blocked behind failed ones: `ackafter failures` groups those by error."
	case j.Rate == 0:
		advice = "The workers handle nothing. Their logs name the cause."
	}
	if j.Lag != nil && j.LagGrowth > 0 && *j.Lag >= minLag && float64(*j.Lag) >= j.Rate*minLagTime.Seconds() {
		text := fmt.Sprintf("the backlog is growing by %s: %s messages wait, and the workers handle %s", Rate(j.LagGrowth), Number(*j.Lag), Rate(j.Rate))
		j.add(Critical, BacklogGrowing, text, advice)
		return
	}
	if i := slices.IndexFunc(j.Workers, func(w Worker) bool { return w.Presence == Alive && w.FallingBehind != "" }); i >= 0 {
		j.add(Critical, BacklogGrowing, j.Workers[i].FallingBehind, advice)
	}
}

func (j *subscriberJudge) events() {
	if j.Waiting.N == 0 || j.Paused() || j.Replicated {
		return
	}
	level := waitingLevel(j.now.Sub(j.Waiting.Oldest))
	if level == OK {
		return
	}
	advice := "Check the broker or the receivers; `ackafter outbox` lists the topics."
	if j.Running == 0 {
		advice = "No dispatcher of this destination sends heartbeats. Start one."
	}
	text := fmt.Sprintf("%s in the outbox, the oldest for %s", j.items(j.Waiting.Count, "waits", "wait"), j.age(j.Waiting.Oldest))
	j.add(level, EventsWaiting, text, advice)
}

func (j *subscriberJudge) setAside() {
	s := j.SetAside
	const advice = "`ackafter failures` groups them by error."
	if overdue := j.now.Sub(s.NextAttempt); !s.NextAttempt.IsZero() && overdue >= retriesOverdue && len(j.Pauses) == 0 {
		j.add(Critical, RetriesOverdue, "a retry has been due for "+Span(overdue), fmt.Sprintf("Start a %s, or add more.", j.noun()))
	}
	var blocked string
	if s.Blocked.N > 0 {
		blocked = "; " + counted(s.Blocked, "later one with the same key is", "later ones with the same keys are") + " blocked"
	}
	if s.RequireAction.N > 0 {
		j.add(Warning, RequiresAction, j.items(s.RequireAction, "requires", "require")+" action"+blocked, advice)
		blocked = ""
	}
	if s.Retrying.N > 0 {
		level := Note
		if s.Retrying.N+s.Blocked.N >= minFailures {
			level = Warning
		}
		j.add(level, Retrying, j.items(s.Retrying, "has", "have")+" failed and will be retried"+blocked, advice)
	}
	if s.Blocked.N > 0 && s.Failed().N == 0 {
		j.onlyBlocked()
	}
}

// onlyBlocked reports blocked messages when no failed message is left. Workers are then draining
// them, or they wait behind a postponed message, which is not a problem.
func (j *subscriberJudge) onlyBlocked() {
	s := j.SetAside
	level := Note
	if s.Blocked.N >= minFailures && s.Postponed.N == 0 {
		level = Warning
	}
	text := j.items(s.Blocked, "was", "were") + " blocked by an earlier one with the same key, and will be processed in order"
	j.add(level, Retrying, text, "Running workers need no help with that: the number should fall.")
}
