package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/handlertx/commandlink"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/internal/tables/timeline"
	"github.com/ackafter/ackafter/steps"
)

const operationID = "3228d441-ad0f-8d44-8618-804172daa20a"

func (s *shell) record(e timeline.Entry) {
	e.Operation = operationID
	s.MustExec(s.t, timeline.InsertSQL(s.Schema), timeline.Args(timeline.Message, "billing", e)...)
}

func TestTimelineHasAStepAtTheTimeOfItsOutcome(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("pay-1")
	s.MustExec(t, "update %s.steps set operation_id = $1", operationID)
	s.record(timeline.Entry{ID: "pay-1", Outcome: "failed", Detail: "timeout"})
	s.run(0, `steps resolve pay-1 --scope billing --step charge --result "ch_1"`)
	trace := s.run(0, "trace", operationID)
	require.Regexp(t, `(?s)\+0ms +message +billing +failed.*step +charge +done.*entered by an operator`, trace)
	require.NotContains(t, trace, "strict")
}

func TestTimelineSaysThatATimerIsNotDueYet(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, dueTimer+"; update %s.outbox_scheduled set not_before = now() + interval '73 h'")
	require.Regexp(t, `(?s)Operation \S+, due .*\nin 3d +event`, s.run(0, "trace expire-7"))
}

func TestCancellationIsListedOnlyUnderItsOwnKey(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, dueTimer)
	s.run(0, "outbox cancel expire-7 --note", `like key "8", see scheduled event "expire-8": paid`)
	for _, query := range []string{"7", "expire-7"} {
		s.requireOutput(0, "trace "+query, "Canceled by")
	}
	for _, query := range []string{"8", "expire-8"} {
		s.requireOutput(1, "trace "+query, "no operation matches")
	}
}

func TestWaitingCommandSaysWhy(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.MustExec(t, crashedInBackup+`; update %s.workers set seen_at = now() + interval '1 h';
insert into %s.outbox (shard, destination, id, aggregatetype, type) values (0, 'orders', 'pay-1', 'payments', 'charge')`)
	requireReason := func(want string) {
		t.Helper()
		s.requireOutput(0, "trace pay-1", want)
		s.requireOutput(0, "outbox waiting", want)
	}
	requireReason("a worker of billing is handling it, or will")
	const pause = `insert into %s.pauses (subscriber_id, topic, reason, actor) values ('billing', $1, $2, 'ann')`
	s.MustExec(t, pause, "refunds", "another topic")
	requireReason("a worker of billing is handling it, or will")
	s.MustExec(t, pause, "payments", "the bank is down")
	requireReason("paused by ann")
	requireReason("ago: the bank is down")
	s.MustExec(t, `insert into %s.steps (scope, scope_id, step, state, call_key, revision, started_at, busy_until, origin_name, origin_id, operation_id)
values ('billing', 'pay-1', 'charge', 'started', 'k', 1, now(), now() + interval '1 h', 'billing', 'pay-1', $1)`, operationID)
	requireReason(`making the call of its step "charge"`)
}

func TestRetriedCallNeedsNoOperator(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("pay-1")
	require.Regexp(t, `pay-1 .*requires action`, s.run(0, "steps"))
	s.repeatCall("pay-1")
	for _, command := range []string{"steps", "message pay-1"} {
		output := s.run(0, command)
		require.Contains(t, output, "No operator is needed yet", command)
		require.NotRegexp(t, `steps resolve|set aside|Fix the cause`, output, command)
	}
}

func TestEveryTryIsCounted(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.StartWorker()(operatortest.Payment("pay-1", operatortest.Broken))
	poll.Until(t, "the worker reports", func() bool { return s.Int(t, "select count(*) from %s.workers") > 0 })
	s.MustExec(t, `update %s.failed_messages set reason = 'failed', attempts = 5, properties = '{"extra_tries": 11}',
	next_attempt_at = now() + interval '450 s', ahead_of = now() + interval '450 s'`)
	message := s.run(0, "message pay-1")
	require.Regexp(t, `(?s)m or sooner.*Attempts +16, of which 11 used no retry; scheduled retries left: 2\n`, message)
	require.NotContains(t, message, "extra_tries")
	require.Regexp(t, `failed +16 .*or sooner`, s.run(0, "failures list"))

	s.MustExec(t, "update %s.failed_messages set ahead_of = null")
	require.NotContains(t, s.run(0, "message pay-1"), "or sooner")
}

func TestNewestOfAGroupIsItsLastFailure(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.Fill("billing", 2, "timeout")
	s.MustExec(t, "update %s.failed_messages set failed_at = now() - interval '5 h', last_failed_at = now() - interval '3 h'")
	require.Regexp(t, `3h ago +5h ago`, s.run(0, "failures"))
}

func TestDeclinedCommandHasItsTypeKeyAndReason(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("pay-1")
	s.MustExec(t, "delete from %s.failed_messages; update %s.steps set state = 'refused', error = 'refused: stolen card', finished_at = now()")
	s.record(timeline.Entry{ID: "pay-1", Type: "charge-card", Key: "order-7"})
	require.Regexp(t, `(?s)was refused: stolen card.*Type +charge-card\s+Key +order-7`, s.run(0, "message pay-1"))
}

func TestEditSaysWhatItDoesToACall(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.SetAside("billing", operatortest.Payment("pay-1", "250"), consumer.ReasonPermanent, "no account")
	s.AddPending("pay-1")
	s.MustExec(t, `update %s.steps set state = 'done', result = '"ch_1"', input_hash = 'x', finished_at = now()`)
	s.stdin = "2500"
	s.requireOutput(2, "failures edit pay-1 --file -", "it is not made again")
	s.run(0, "failures edit pay-1 --file - --despite-steps")
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = null, error = $1", steps.ErrMismatch.Error())
	s.requireOutput(0, "message pay-1", "To undo the edit")
}

func TestListResolvesMessagesWithoutRetriesOutsideARecovery(t *testing.T) {
	s := newShell(t, pgtest.New)
	for _, id := range []string{"pay-1", "pay-2", "retrying"} {
		s.addEarlierCall(id)
	}
	s.MustExec(t, "update %s.failed_messages set reason = 'failed', next_attempt_at = now() + interval '1 h' where message_id = 'retrying'")
	s.stdin = s.run(0, "steps --json")
	s.requireOutput(0, "steps resolve --file - --no-effect --retry --yes", "Steps resolved: 2. Messages queued for retry: 2.")
}

func TestListInAnotherEncodingOrWithAnAlteredRow(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("pay-1")
	list := s.run(0, "steps --json")
	const resolve = "steps resolve --file - --yes"
	for _, mark := range []string{"", "\ufeff"} {
		s.stdin = mark + strings.Replace(list, `"id":`, "\"result\": \"M\xfcller\", \"id\":", 1) // Windows-1252
		s.requireOutput(1, resolve, "not valid UTF-8")
	}
	s.stdin = strings.Replace(list, `"id": "pay-1"`, `"result": "ch_1", "id": "pay-l"`, 1)
	require.Regexp(t, `(?s)match no open step.*: 1\..*row 1: step "charge" of "pay-l"`, s.run(0, resolve))
	require.Regexp(t, `"unmatched_rows": \[\s*1`, s.run(0, resolve+" --json"))
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.steps where state = 'started'"))
}

// addPrepared stores a failed command of billing whose Prepare has committed an hour ago.
func (s *shell) addPrepared(id, result string) {
	s.SetAside("billing", operatortest.Payment(id, "250"), consumer.ReasonPermanent, "wrong API key")
	s.MustExec(s.t, `with step as (
	insert into %s.steps (scope, scope_id, step, state, call_key, result, input_hash, revision, started_at, finished_at, origin_name, origin_id, operation_id)
	values ('billing', $1::text, $2, 'done', 'k-' || $1, $3, 'x', 1, now() - interval '1 h', now() - interval '1 h', 'billing', $1, $4) returning *)
insert into %s.step_uses (scope, scope_id, step, call_key, state, committed) select scope, scope_id, step, call_key, 'done', false from step`,
		id, steprow.PrepareStep, []byte(result), operationID)
}

func TestPreparedCommandHasAReservation(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addPrepared("pay-1", `{"call":true,"value":{"Cents":250}}`)
	for _, command := range []string{"message pay-1", "trace pay-1"} {
		require.Regexp(t, `command.Prepare +prepared .*\{"Cents":250\}`, s.run(0, command))
	}
	s.requireOutput(2, "steps reset pay-1 --scope billing --step command.Prepare", "Prepare runs again")
	s.stdin = "2500"
	s.requireOutput(2, "failures edit pay-1 --file -", "stops with a mismatch")
	s.MustExec(t, "update %s.failed_messages set error = $1", steprow.EditedAfterPrepareText)
	s.requireOutput(0, "message pay-1", `--result '{"call":true,"value":VALUE}'`)

	s.requireOutput(2, "failures discard pay-1 --note why", "your own tables have its reservation")
	s.run(0, "failures discard pay-1 --note why --despite-steps")
	for command, code := range map[string]int{"status": 3, "steps orphans": 0, "message pay-1": 0} {
		output := s.run(code, command)
		require.Contains(t, output, "reservation", command)
		require.NotRegexp(t, "--undo|provider|external call", output, command)
	}
	s.follow(s.run(0, "message pay-1"), "steps resolve")
	require.Zero(t, s.Int(t, "select count(*) from %s.steps where state = 'done'"))
}

func TestCommandThatNeededNoCallOrHasGivenUp(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addPrepared("pay-1", `{"call":false,"value":"`+strings.Repeat("é", 1000)+`"}`)
	s.addEarlierCall("mail-1")
	s.MustExec(t, "delete from %s.failed_messages; delete from %s.step_uses")
	s.MustExec(t, "update %s.steps set state = 'refused', error = $1, finished_at = now(), operation_id = $2 where scope_id = 'mail-1'",
		steps.Refuse(commandlink.ErrGivenUp).Error()+": status 503"+steprow.MayHaveEffectNote, operationID)
	for _, show := range []string{"message ", "trace "} {
		require.Regexp(t, `command.Prepare +needed no call`, s.run(0, show+"pay-1"))
		require.Regexp(t, `charge +given up .*status 503 \(a call may have had an effect\)`, s.run(0, show+"mail-1"))
	}
	s.run(0, "status")
}

func TestKeyLifetimeIsTheFirstRemedy(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.addEarlierCall("pay-1")
	s.MustExec(t, "update %s.steps set error = $1", "timeout"+steprow.SentKeyNote)
	require.NotContains(t, s.run(3, "status")+s.run(0, "steps"), "KeyLifetime")
	require.NotContains(t, s.run(0, "steps"), steprow.SentKeyNote)
	s.MustExec(t, "update %s.failed_messages set error = $1", steprow.LifetimeText+": "+steprow.UncertainText)
	for _, output := range []string{s.run(3, "status"), s.run(0, "message pay-1")} {
		require.Regexp(t, `steps.KeyLifetime.*Otherwise.*Settle`, output)
	}
}
