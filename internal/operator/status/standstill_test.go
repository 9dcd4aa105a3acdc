package status

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// storedRows returns n rows of failed_messages that were stored at even intervals. They take turns with the given
// number of keys. The first of each key has the reason and the error, and the others are behind it.
func storedRows(subscriber, reason, text string, n, keys int, from, until string) string {
	return fmt.Sprintf(`with claimed as (insert into %%s.processed_messages (subscriber_id, message_id)
	select '%[1]s', '%[4]s' || i from generate_series(0, %[2]d - 1) i)
insert into %%s.failed_messages (subscriber_id, message_id, message_key, reason, error, attempts, failed_at, next_attempt_at,
	message_type, topic, header_keys, header_values, position)
select '%[1]s', '%[4]s' || i, '%[4]s'::bytea || int4send(mod(i, %[3]d)), case when i < %[3]d then '%[4]s' else 'behind' end,
	case when i < %[3]d then '%[5]s' else '' end, 1, %[6]s,
	case when i < %[3]d then now() + interval '10 min' end, '', 'payments', '{}', '{}', '' from generate_series(0, %[2]d - 1) i`,
		subscriber, n, keys, reason, text, spread(n, from, until))
}

const startedLongAgo = `update %s.workers set started_at = now() - interval '1 day'`

func TestNothingSucceeds(t *testing.T) {
	const stopped, ago = `"state": "stopped", "handled": 9`, `"succeeded_seconds": 1200`
	const pause = `insert into %s.pauses (subscriber_id, topic, reason, actor) values ('billing', '', '', '')`
	all := map[string]situation{}
	add := func(name, want string, rows ...string) {
		all[name] = situation{rows: append(rows, startedLongAgo), want: want}
	}
	failed := func(n, keys int, from string) string {
		return storedRows("billing", "failed", "status 500", n, keys, from, "5 s")
	}
	waiting := func(text string, n, keys int, from string) string {
		return storedRows("billing", "waiting", text, n, keys, from, "5 s")
	}
	worker := running("billing", ago)
	down := inboxlink.Dependency.Mark("refused")

	add("five keys", "critical failure_ratio", worker, failed(15, 5, "25 s"))
	add("two keys", "warning retrying", worker, failed(15, 2, "25 s"))
	add("five keys, and a success since", "warning retrying", running("billing", succeeds), failed(15, 5, "25 s"))
	add("five keys, after a restart", "critical failure_ratio", workerRow("billing", "-3 min", stopped+", "+ago), running("billing", ""), failed(30, 30, "10 min"))
	add("the previous worker has succeeded", "warning retrying", workerRow("billing", "-1 s", stopped+", "+succeeds), running("billing", ""), failed(15, 5, "25 s"))
	add("five keys, but the heartbeat is older", "warning retrying", workerRow("billing", "-1 min", ago+`, "next_seconds": 3600`), failed(15, 5, "25 s"))
	add("five keys, and a pause", "warning retrying", running("billing", ago+`, "obeys": [""]`), pause, failed(15, 5, "25 s"))
	add("five keys among many postponed messages", "critical failure_ratio", worker, failed(15, 5, "2 min"), waiting("no order yet", 900, 900, "10 min"))
	add("one poison message", "ok", worker, failed(1, 1, "10 min"))
	add("one poison message, and the rest of its order", "ok", worker, failed(3, 1, "10 min"))
	add("three poison messages", "critical failure_ratio", worker, failed(3, 3, "10 min"))
	add("three failures of one unordered key", "critical failure_ratio", worker, failed(3, 3, "10 min"), `update %s.failed_messages set message_key = 'a'`)
	add("the only busy key, at first", "warning retrying", worker, failed(2000, 1, "4 min"))
	add("the only busy key, later", "critical failure_ratio", worker, failed(2000, 1, "6 min"))
	add("a dependency", "critical worker_blocked", worker, waiting(down, 1, 1, "10 s"))
	add("a dependency, shortly after a success", "warning key_postponed", running("billing", `"succeeded_seconds": 615`), waiting(down, 1, 1, "10 min"))
	add("the dependency of the only key", "critical worker_blocked", worker, waiting(down, 20, 1, "6 min"))
	add("one key has waited since before the last success", "warning key_postponed", worker, waiting(down, 3, 1, "50 min"))
	add("the only busy key has waited since before the last success", "critical worker_blocked", worker, waiting(down, 40, 1, "50 min"))
	add("postponed messages", "ok", worker, waiting("no order yet", 50, 50, "10 min"))
	overQuota := waiting("status 429", 50, 50, "3 h")
	add("a used-up quota", "warning key_postponed", worker, overQuota)
	add("a used-up quota, and no success ever", "warning key_postponed", running("billing", ""), overQuota)
	add("a used-up quota, and blocked keys", "warning key_postponed, warning key_postponed", worker, waiting("status 429", 50, 20, "3 h"))
	add("a rate limit that lets some messages through", "ok", running("billing", succeeds), overQuota)
	add("a few postponed messages in a quiet night", "ok", worker, waiting("no order yet", 3, 3, "3 h"))
	add("a postponed message has just met an outage", "ok", worker, waiting(inboxlink.PostponedDependency.Mark("refused"), 1, 1, "10 min"))
	add("behind postponed messages", "warning key_postponed", worker, waiting("no order yet", 50, 5, "10 min"))
	deadLetters := running("billing", ago+`, "failed_seconds": [900, 500, 100], "recent_failed": 1`)
	add("dead letters", "critical failure_ratio", deadLetters)
	add("dead letters beside a retry", "critical failure_ratio", deadLetters, failed(1, 1, "1 min"))

	events := storedRows(dispatcher, "failed", "status 500", 40, 20, "10 min", "5 s")
	failing := func(targets string) string {
		return running(dispatcher, ago+`, "recent_failed": 10, "failed_targets": [`+targets+`]`)
	}
	const receiverA, receiverB = `{"receiver": "a", "seconds": 5}`, `{"receiver": "b", "seconds": 5}`
	add("one receiver", "warning retrying", failing(receiverA), events)
	add("one receiver, and another long ago", "warning retrying", failing(receiverA+`, {"receiver": "b", "seconds": 9000}`), events)
	add("two receivers", "critical failure_ratio", failing(receiverA+", "+receiverB), events)
	add("two dispatchers with a receiver each", "critical failure_ratio", failing(receiverA), failing(receiverB), events)
	add("a broker", "critical failure_ratio", failing(`{"seconds": 5}`), events)
	runSituations(t, all)
}

func TestFiguresOfAStandstillDoNotSuggestThatMostMessagesSucceed(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, running("billing", `"succeeded_seconds": 60, "recent_failed": 5, "recent_handled": 15`))
	db.MustExec(t, startedLongAgo)
	figures := func() []string {
		f := mustRead(t, db.Pool, db.Schema).Find("billing").Figures()
		return []string{f.Failing, f.Delay}
	}
	require.Equal(t, []string{"25%", "0s"}, figures())
	db.MustExec(t, storedRows("billing", "failed", "status 500", 100, 5, "50 s", "5 s"))
	require.Equal(t, []string{"-", "-"}, figures())
}

func TestBlockedWorkerIsReportedAcrossARestart(t *testing.T) {
	predecessor := func(seen string) string {
		return workerRow("billing", seen, `"state": "stopped", "waited": {"state": "paused", "reason": "refused", "seconds": 30}`)
	}
	runSituations(t, map[string]situation{
		"the successor has just started": {rows: []string{predecessor("-5 s"), running("billing", "")}, want: "critical worker_blocked", text: "refused"},
		"the successor succeeds":         {rows: []string{predecessor("-5 s"), running("billing", succeeds)}, want: "ok"},
		"nothing waits":                  {rows: []string{predecessor("-5 s"), running("billing", `"lag": {"messages": 0}`)}, want: "ok"},
		"the successor is not blocked":   {rows: []string{predecessor("-1 min"), running("billing", "")}, want: "ok"},
		"there is no successor":          {rows: []string{predecessor("-25 s")}, want: "critical no_workers"},
	})
}
