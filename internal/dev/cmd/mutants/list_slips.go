package main

// slipMutants are mistakes of one line that a simple fixture cannot show.
var slipMutants = []mutant{
	{"slips: concurrent calls share their options", "command/call.go",
		"slices.Concat(h.Options, own)", "append(slices.Grow(h.Options, 0), own...)", "./command", "SpareCapacity"},
	{"slips: a shared start ignores the standby's warning", "steps/table_group.go",
		"confirmed(conn, conn.SendBatch(ctx, &b).Close())", "conn.SendBatch(ctx, &b).Close()", "./steps", "UnconfirmedSharedStart"},
	{"slips: a claim sees only the mark of its last step", "inbox/internal/store/session_steps.go",
		"c.inCall = c.inCall || ", "c.inCall = ", "./test/calls", "TestCopyWaitsWhileAnyStep"},
	{"slips: a step of another scope counts as reached", "internal/handlertx/txrules/txrules.go",
		"return call.Step == id }", "return call.Step.Name == id.Name }", "./test/calls", "TestLaterAttemptMustReachEarlierCalls/another_scope"},
	{"slips: shared markers take the crashes of the first command", "consumer/crash_shared.go",
		"if crashes[i] == 0 {", "if crashes[0] == 0 {", "./test/app", "TestSharedMarkerKeeps"},
	{"slips: a bulk change takes a message that matches since its selection", "internal/operator/counted.go",
		"f.LastFailedBefore = now", "_ = now", "./cmd/ackafter", "BeginsToMatch"},
	{"slips: a stopping source loses what it releases", "brokers/rabbitmq/stream_ack.go",
		"(s.stopping) {\n\t\treturn errEnded", "(s.stopping) {\n\t\treturn s.settleAll(ctx, ms, false)",
		"./brokers/rabbitmq", "^TestContract$/classic/cases/what_is_released_after_the_end"},
}
