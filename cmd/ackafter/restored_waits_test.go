package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/restore/replay"
)

// declareWithWorkers opens a recovery with a due timer of the key 7, and with running workers of billing.
func (s *shell) declareWithWorkers() {
	s.MustExec(s.t, crashedInBackup+";"+dueTimer+"; update %s.workers set seen_at = now() + interval '1 h'")
	s.run(0, "restored --yes")
}

// endRetryPeriod moves the declaration into the past.
func (s *shell) endRetryPeriod() {
	s.MustExec(s.t, "update %s.checkpoints set restored_at = restored_at - interval '181 s'")
}

// repeatCall stores what a retry leaves that has repeated the call of a message, and failed again.
func (s *shell) repeatCall(id string) {
	s.MustExec(s.t, `update %s.failed_messages set reason = 'failed', error = 'status 503', last_failed_at = now(), next_attempt_at = now() + interval '1 min'
where message_id = $1`, id)
	s.MustExec(s.t, "update %s.steps set error = 'status 503', busy_until = now() + interval '90 s' where scope_id = $1", id)
}

func (s *shell) recovery() *status.Recovery {
	s.t.Helper()
	var report status.Status
	require.NoError(s.t, json.NewDecoder(strings.NewReader(s.run(3, "status --json"))).Decode(&report))
	return report.Recovery
}

// Guarantee: C13.
func TestCallThatKeepsFailingWithoutATimerLetsARecoveryEnd(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("welcome-mail")
	s.declareWithWorkers()
	s.repeatCall("welcome-mail")
	s.requireOutput(0, "restored --done", "run again")
}

// Guarantee: C13.
func TestNoRetryMovesTheEndOfAWait(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("7")
	s.declareWithWorkers()
	s.repeatCall("7")
	end := func() string {
		_, until, found := strings.Cut(s.recovery().Next, "at most, until")
		require.True(t, found)
		return until
	}
	first := end()
	require.Regexp(t, `wait (\dm)?\d+s at most`, s.recovery().Next, "a limit must not be rounded down to minutes")
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + interval '2 min'; update %s.steps set busy_until = now() + interval '1 h'")
	require.Equal(t, first, end())

	s.addLostCall("uncertain", replay.StepError)
	s.requireRefusal(status.ActionResolve, `uncertain steps \(1\)`)
	s.MustExec(t, "delete from %s.steps where scope_id = 'uncertain'; delete from %s.failed_messages where message_id = 'uncertain'")

	s.endRetryPeriod()
	s.requireRefusal(status.ActionRetry, "ackafter message.* -- 7.*cancel by hand")
	require.Equal(t, []status.Unfinished{{Subscriber: "billing", ID: "7"}}, s.recovery().Unfinished)
	s.follow(s.recovery().Next, "restored --done --anyway")
}

// Guarantee: C13.
func TestPostponedMessageWithATimerIsNamed(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("7")
	s.declareWithWorkers()
	s.MustExec(t, `delete from %s.steps; update %s.failed_messages set reason = 'waiting', next_attempt_at = now() + interval '1 h'`)
	require.Equal(t, status.ActionResend, s.recovery().Action, "it has not run since the backup, so neither has it in the lost database")
	s.MustExec(t, "update %s.failed_messages set last_failed_at = now()")
	s.requireRefusal(status.ActionRetry, "ackafter message.* -- 7")
	s.MustExec(t, "update %s.failed_messages set failed_at = now(), message_time = now()")
	require.Equal(t, status.ActionResend, s.recovery().Action, "it is newer than the restore")
}

// Guarantee: C13.
func TestStepThatIsUncertainAgainNeedsNoSecondRound(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addLostCall("7", replay.StepError)
	s.declareWithWorkers()
	s.run(0, "steps resolve 7 --scope billing --step charge --no-effect")
	s.MustExec(t, "update %s.steps set state = 'started', error = 'timeout', finished_at = null, started_at = now(), busy_until = now()")
	s.requireRefusal(status.ActionRetry, "ackafter message.* -- 7")
}

// Guarantee: C13.
func TestBacklogThatNeverEndsIsNoWait(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.declareWithWorkers()
	s.endRetryPeriod()
	s.MustExec(t, `insert into %s.outbox (shard, destination, id, aggregatetype, type, created_at) values (0, 'orders', 'slow', 'orders', '', now() - interval '1 min')`)
	s.requireRefusal(status.ActionResend, "let billing finish the work that has arrived until then")
	require.Contains(t, s.recovery().Next, "--done --anyway")

	s.MustExec(t, "update %s.outbox set created_at = now() - interval '1 h'")
	s.requireRefusal(status.ActionWait, "the backlog of billing")
	s.MustExec(t, `update %s.workers set report = report || '{"hung": {"message_id": "slow", "seconds": 600, "timeout_seconds": 30}}' where id = 'a'`)
	s.requireRefusal(status.ActionUnblock, "unblock billing")
}

func TestNextActionFileAndResolutionHaveOneNumber(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addLostCall("lost-1", replay.StepError)
	s.addLostCall("lost-2", replay.StepError)
	s.addEarlierCall("without-timer")
	s.addEarlierCall("retrying")
	s.declareWithWorkers()
	s.repeatCall("retrying")
	next := s.recovery().Next
	require.Contains(t, next, "uncertain steps (3)")
	s.stdin = s.follow(next, "steps --json")
	require.Equal(t, 3, strings.Count(s.stdin, `"call_key"`))
	require.Contains(t, s.follow(next, "steps resolve"), "Steps resolved: 3.")
}

// The operator has checked the provider before the call had settled, so the provider may have it now.
func TestListResolvesNoCallThatHadNotSettled(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("7")
	s.MustExec(t, "update %s.steps set busy_until = now() + interval '1 h'")
	s.stdin = s.run(0, "steps --json")
	s.MustExec(t, "update %s.steps set busy_until = now()")
	s.requireOutput(0, "steps resolve --file - --no-effect --yes", "Steps resolved: 0")
}

func TestTimerThatAStepHoldsIsNoBacklog(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addLostCall("7", replay.StepError)
	s.declareWithWorkers()
	s.MustExec(t, `update %s.workers set report = report || '{"outflow": {"seconds": 600}}'`)
	s.run(0, "restored --done --anyway")
	const holder = `the uncertain step "charge" of the message "7"`
	status := s.run(3, "status")
	require.Contains(t, status, holder)
	require.NotContains(t, status, "in the outbox")
	require.Regexp(t, `outbox/orders +held`, status)
	require.Regexp(t, `held by a step .*expire-7.*`+holder, s.run(0, "trace expire-7"))
	s.requireOutput(0, "outbox waiting", "held by "+holder)

	s.MustExec(t, strings.ReplaceAll(dueTimer, "7", "8"))
	s.requireOutput(3, "status", "1 event waits in the outbox")
}
