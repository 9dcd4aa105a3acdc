package main

// sharingMutants break what many concurrent calls share: commits, crash markers, the buffer and the drain.
var sharingMutants = []mutant{
	{"sharing: a step is stored on the connection of another tenant", "steps/table.go",
		"c.PrepareConn == nil && c.BeforeAcquire == nil", "c.BeforeAcquire == nil", "./steps", "PoolWithAHook"},
	{"sharing: starts without keys share a commit", "steps/do.go",
		"s.keyLifetime > 0 && s.table.groups != nil", "s.table.groups != nil", "./steps", "StartsWithoutKeys"},
	{"sharing: a start that saved no row makes its call", "steps/table_group.go",
		"if err == nil && w.conflict {", "if false {", "./steps", "SharedStartOfAFinishedStep"},
	{"sharing: one rejected step fails its group", "steps/table_group.go",
		"return groupcommit.Rejected, err", "return groupcommit.Final, err", "./steps", "RejectedStepFailsNoOther"},
	{"sharing: a command runs without a crash marker", "consumer/crash_shared.go",
		"ids = append(ids, t.m.ID)", `ids = append(ids, "other")`, "./test/app", "CallsShareTheirCrashMarkers"},
	{"sharing: a marker that is stored ahead hides earlier crashes", "consumer/crash_shared.go",
		"if crashes[i] == 0 {", "if crashes[i] >= 0 {", "./test/app", "SharedMarkerKeepsEarlierCrashes"},
	{"sharing: a rebalance cancels all calls", "consumer/runner.go",
		"r.cfg.lostStreamDrain()-r.cfg.DrainTimeout", "0", "./test/calls", "LostStreamLetsItsCallsFinish"},
	{"sharing: each call that a drain cancels stores its error", "steps/relinquish.go",
		"if s.relinquishes && a.endedByDrain(ctx) {", "if false {", "./test/calls", "ShutdownStoresNothing"},
	{"sharing: ConcurrentCalls switches off BufferBytes", "consumer/runner.go",
		"MinItems: 2 * cfg.Workers}", "MinItems: 2 * cfg.handlersPerStream()}", "./test/calls", "BufferBytesLimits"},
	{"sharing: a dead machine keeps its shard of App.Local for a minute", "outbox/internal/dispatch/config.go",
		"return 2 * leaseDuration", "return 12 * leaseDuration", "./outbox/internal/dispatch", "LocalBatchOfADeadMachine"},
}
