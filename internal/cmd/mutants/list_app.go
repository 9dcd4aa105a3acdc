package main

var appMutants = []mutant{
	{"exact horizon: a subscriber with records counts as new", "internal/postgres/horizon/exact.go",
		") is null then now() end", ") is null or true then now() end", "./inbox", "ExactHorizonProtects"},
	{"exact horizon: a new subscriber is never late", "internal/postgres/horizon/exact.go",
		"cutoff.Before(e.firstRun)", "!e.firstRun.IsZero()", "./inbox", "ExactHorizonLets"},
	{"local: one shard of a backlog keeps its turn", "outbox/place.go",
		".Abs() < readTogether", ".Abs() < 0", ".", "TestLocalBacklogBeginsWithItsOldest"},
	{"periodic: a tick ignores a restore", "internal/periodic/job.go",
		"NotBefore: tick,", "", ".", "TestEveryRepeatsNoCall"},
	{"periodic: a full transaction skips the remaining ticks", "internal/periodic/job.go",
		"== maxTicks {\n\t\t\treturn p", "== maxTicks {\n\t\t\tbreak", "./internal/periodic", "PassesAtAnyTimes"},
	{"periodic: a replica passes the tick of another calendar", "internal/periodic/job.go",
		"now.Add(-positionLag)", "now", "./internal/periodic", "ChangedCalendar"},
	{"periodic: a job waits for a clock that was ahead", "internal/periodic/job.go",
		"if position.After(now) {", "if false {", "./internal/periodic", "ClockWasAhead"},
	{"periodic: the ticks of a job overlap", "internal/periodic/store.go",
		"`select pg_advisory_xact_lock(", "`select pg_advisory_xact_lock_shared(", ".", "TestEveryNeverOverlaps"},
	{"periodic: an old replica skips the tick of a new job", "internal/periodic/handler.go",
		"case absent > catchUp:", "case absent > catchUp || true:", ".", "TestEveryKeepsTheTick"},
}
