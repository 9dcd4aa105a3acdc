package main

var onCallMutants = []mutant{
	{"on call: a message that has replaced a counted one is changed", "internal/operator/counted.go",
		"case hasDigests && digest != c.Digest:", "case hasDigests && digest == 0:", "./cmd/ackafter", "TookThePlace"},
	{"on call: a message that has failed since the count is changed", "internal/operator/counted.go",
		"f.LastFailedBefore = c.At", "", "./cmd/ackafter", "TookThePlace"},
	{"on call: --yes alone changes an unchecked copy", "cmd/ackafter/counted.go",
		"case b.hasCopies && !b.confirmed:", "case false:", "./cmd/ackafter", "PossibleCopies"},
	{"on call: a list omits the step for which the recovery waits", "internal/operator/status/open_calls.go",
		"(c.beforeRestore || c.message.lostCall)", "c.message.lostCall", "./cmd/ackafter", "UncertainBeforeARestore"},
	{"on call: a timer runs although its payment was uncertain in the backup", "internal/operator/status/open_calls.go",
		" || r.timerKeys[m.key]", "", "./cmd/ackafter", "UncertainBeforeARestore"},
	{"on call: a list resolves a call that was repeated since", "cmd/ackafter/steps_bulk.go",
		"call.SettledAt.After(row.SettledAt)", "false", "./cmd/ackafter", "RepeatedSince"},
	{"on call: a list records a compensation that nobody has checked", "cmd/ackafter/steps_bulk.go",
		"case call.Undoing:", "case false:", "./cmd/ackafter", "EachOpenCall"},
	{"on call: the resend does not name its risk", "internal/operator/status/recovery.go",
		"so it repeats a call unless the provider remembers its idempotency key: ", "", "./cmd/ackafter", "StatusLeads"},
}
