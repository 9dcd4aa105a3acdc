package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// This file chooses the next action of a recovery, by two rules:
//
//   - Work that needs an operator is named before any wait.
//   - A wait has an end that no later event moves: a fixed time, or the end of the work from before the declaration.
//     Whatever else remains is named in the last action, with the condition on which the recovery may end despite it.

// resolveAdvice names the commands that end the wait for the steps that a restore has left uncertain.
const resolveAdvice = "Save `ackafter steps --json --resolvable > calls.json`, look up each call at the provider, " +
	"and add a \"result\" to the row of each that has succeeded. Delete the row of a declined call if another charge has paid its order. " +
	"`ackafter steps resolve --file calls.json --no-effect --retry --yes` then records them, and makes the other calls, " +
	"a second time if you have overlooked one. See docs/restores.md#resolving-uncertain-steps."

const retryAdvice = "`ackafter failures retry --error 'before the database was restored' --yes`"

func (s *Status) nextAction() (Action, string) {
	rec := s.Recovery
	rec.behind = s.recoveryBacklogs()
	for _, sub := range s.Subscribers {
		if _, isRetrying := rec.lost.retrying[sub.Name]; isRetrying && len(sub.Pauses) > 0 {
			rec.addPaused(sub.Name)
		}
	}
	if action, text := s.operatorAction(); text != "" {
		return action, text
	}
	action, text := s.waitAction()
	switch {
	case len(rec.Unfinished) > 0 && text != "":
		return ActionRetry, rec.repairText() + " If that cannot succeed yet, " + text
	case text != "":
		return action, text
	case len(rec.Unfinished) > 0:
		return ActionRetry, rec.repairText() + " If one cannot succeed yet, " + cancelByHand + " Then " + s.resendAction()
	case rec.lost.repeated != nil:
		return ActionResolve, fmt.Sprintf("look at a call from before the restore that keeps failing: `ackafter steps show -- %s` prints it. "+
			"If it cannot succeed yet, %s Then %s", plaintext.ShellWord(rec.lost.repeated.ID), cancelByHand, s.resendAction())
	}
	return ActionResend, s.resendAction()
}

const cancelByHand = "find out whether it had succeeded before the restore, for example at the provider, " +
	"and if so, cancel by hand the timers that it cancels (docs/restores.md#unfinished-messages)."

// operatorAction returns the first action that an operator can always complete. Its text is empty if there is none.
func (s *Status) operatorAction() (Action, string) {
	lost := s.Recovery.lost
	start := s.startAction()
	hold := slices.IndexFunc(s.Findings, s.holdNeedsOperator)
	stuck := slices.IndexFunc(s.Findings, s.stopsRecovery)
	switch {
	case start != "":
		return ActionStart, start
	case hold >= 0:
		return ActionRewind, s.holdText(s.Findings[hold])
	case lost.needsList:
		return ActionResolve, fmt.Sprintf("resolve the uncertain steps (%d). %s", lost.resolvable, resolveAdvice)
	case lost.compensation != nil:
		return ActionResolve, compensationAction(*lost.compensation)
	case lost.resolved > 0:
		return ActionRetry, "run the messages whose steps you have resolved, with " + retryAdvice + "."
	case stuck >= 0:
		f := s.Findings[stuck]
		return ActionUnblock, fmt.Sprintf("unblock %s, whose work cannot continue: `ackafter status` shows the cause and the remedy.", f.Subject)
	}
	return "", ""
}

func (f Finding) awaitsReplay() bool { return f.hold == checkpoint.AwaitsReplay }

func (s *Status) isPausedSubscriber(name string) bool {
	sub := s.Find(name)
	return sub != nil && len(sub.Pauses) > 0
}

// holdNeedsOperator reports whether f is a rewind that does not end by itself.
func (s *Status) holdNeedsOperator(f Finding) bool {
	return f.Code == TimersWaiting && f.NeedsAttention() && (!f.awaitsReplay() || s.isPausedSubscriber(f.Subscriber))
}

func (s *Status) holdText(f Finding) string {
	if f.awaitsReplay() && s.isPausedSubscriber(f.Subscriber) {
		return fmt.Sprintf("end the pause of %s, because %s. If the pause is for resent work, have that handled first.", f.Subject, f.Text)
	}
	return fmt.Sprintf("for %s, %s. %s", f.Subject, f.Text, f.Advice)
}

// stopsRecovery reports whether f is why work for which the recovery would wait does not run.
func (s *Status) stopsRecovery(f Finding) bool {
	if !f.NeedsAttention() || !slices.Contains([]Code{HandlerHung, WorkerBlocked, MessageStuck}, f.Code) {
		return false
	}
	hasOldBacklog := func(b recoveryBacklog) bool { return b.isOld && b.reader != nil && b.reader.Name == f.Subscriber }
	replays := func(hold Finding) bool { return hold.awaitsReplay() && hold.Subscriber == f.Subscriber }
	return s.Recovery.lost.retrying[f.Subscriber] || slices.ContainsFunc(s.Recovery.behind, hasOldBacklog) || slices.ContainsFunc(s.Findings, replays)
}

// waitAction describes what ends by itself. Its text is empty if nothing does.
func (s *Status) waitAction() (Action, string) {
	rec := s.Recovery
	if i := slices.IndexFunc(s.Findings, Finding.awaitsReplay); i >= 0 {
		return ActionRewind, "wait: " + s.holdText(s.Findings[i])
	}
	if old := backlogNames(rec.behind, func(b recoveryBacklog) bool { return b.isOld }); len(old) > 0 {
		return ActionWait, "wait for the backlog of " + strings.Join(old, ", ") + ", as far as it is from before the restore."
	}
	awaitsRetry := slices.ContainsFunc(s.Subscribers, func(sub *Subscriber) bool { return rec.lost.retrying[sub.Name] && len(sub.Pauses) == 0 })
	isEarly := s.At.Before(rec.retriesEnd())
	mayEndSoon := awaitsRetry || rec.lost.repeated != nil || len(rec.behind) > 0
	switch {
	case !rec.lost.settledAt.IsZero() || (isEarly && mayEndSoon):
		end := latest(rec.retriesEnd(), rec.lost.settledAt)
		left := max(end.Sub(s.At), 0).Truncate(time.Second) + time.Second // Span would round this limit down
		return ActionWait, fmt.Sprintf("wait %s at most, until %s UTC, while the lost calls end and workers catch up. "+
			"`ackafter failures list` shows the times of the retries.", left, end.UTC().Format(time.TimeOnly))
	case awaitsRetry:
		return ActionWait, "wait until the messages that are due have run once. `ackafter failures list` shows them."
	}
	return "", ""
}

// repairText names the unfinished messages.
func (r *Recovery) repairText() string {
	const maxNamed = 3
	var commands []string
	for _, m := range r.Unfinished[:min(len(r.Unfinished), maxNamed)] {
		commands = append(commands, "`ackafter message -- "+plaintext.ShellWord(m.ID)+"`")
	}
	text := fmt.Sprintf("repair and retry the messages that may have succeeded before the restore, and are unfinished now (%d). See %s.",
		r.lost.unfinished, strings.Join(commands, ", "))
	if r.lost.unfinished > maxNamed {
		text += fmt.Sprintf(" `ackafter status --json` lists %d of them, under \"unfinished\".", len(r.Unfinished))
	}
	return text
}

// compensationAction names both resolutions, because no row of a saved list can tell a call from its compensation.
func compensationAction(c OpenCall) string {
	id := plaintext.ShellWord(c.ID)
	resolve := fmt.Sprintf("ackafter steps resolve --scope %s --step %s --retry", plaintext.ShellWord(c.Scope), plaintext.ShellWord(c.Step))
	return fmt.Sprintf("look up at the provider the step that was being undone, which `ackafter steps show -- %[1]s` prints. "+
		"If its call is missing or compensated, run `%[2]s --no-effect -- %[1]s`. "+
		"Otherwise replace RESULT with the call's result in `%[2]s --result 'RESULT' -- %[1]s`.", id, resolve)
}

// startAction names the subscribers that have no worker, or returns "".
func (s *Status) startAction() string {
	rec := s.Recovery
	stopped := backlogNames(rec.behind, func(b recoveryBacklog) bool { return b.reader == nil })
	var release string
	for _, sub := range s.All() {
		_, hasLostRetries := rec.lost.retrying[sub.Name]
		hasBacklog := slices.ContainsFunc(rec.behind, func(b recoveryBacklog) bool { return b.reader == sub })
		mayStayStopped := (sub.Idle() || sub.Retired) && !hasLostRetries && !hasBacklog
		if !sub.hasEnded() || mayStayStopped || sub.consumer != nil {
			continue
		}
		stopped = append(stopped, Label(sub.Name))
		if release == "" && slices.Contains(rec.uncompared, sub.Name) {
			release = " A Kafka consumer that no longer exists may have lost messages: book them by hand, and give them up with " +
				"`ackafter rewinds release --subscriber NAME`."
		}
	}
	if len(stopped) == 0 {
		return ""
	}
	return "start the workers of " + strings.Join(stopped, ", ") + "." + release + " If a name is no longer in use, discard its failed messages, and run `ackafter retire NAME`."
}

// resendAction is the last action. It offers --anyway only if the text has named all that keeps the recovery open.
func (s *Status) resendAction() string {
	rec := s.Recovery
	var first string
	if slices.ContainsFunc(s.Subscribers, func(sub *Subscriber) bool { return sub.SetAside.Failed().N > 0 }) {
		first = "retry the messages in `ackafter failures` that have failed for lack of that work, and then "
	}
	if len(rec.behind) > 0 {
		names := backlogNames(rec.behind, func(recoveryBacklog) bool { return true })
		first += "let " + strings.Join(names, ", ") + " finish the work that has arrived until then, although new work may keep arriving, and then "
	}
	end := "run `ackafter restored --done`."
	switch {
	case len(rec.paused) > 0:
		first += "end the pause of " + strings.Join(rec.paused, ", ") + ", and then "
	case len(rec.behind) > 0 || len(rec.Unfinished) > 0 || rec.lost.repeated != nil:
		end += " If that refuses only for what this text has named, run `ackafter restored --done --anyway`."
	}
	return "have producers resend the lost requests, webhooks and messages of brokers other than Kafka, if there are any. " +
		"Resent work looks new, so it repeats a call unless the provider remembers its idempotency key: book such work by hand instead " +
		"(docs/restores.md#the-runbook). Once those are handled, " + first + end
}
