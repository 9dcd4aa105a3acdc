package main

var operationsMutants = []mutant{
	{"rewind: a checkpoint that the log no longer has is not reported", "internal/checkpoint/start.go",
		"if retained > to && !strings", "if retained < 0 && !strings", "./brokers/kafka", "TestRewind$/CheckpointIsDeleted"},
	{"rewind: a database without checkpoints reads the topic again unasked", "internal/checkpoint/start.go",
		"return s.first, noCheckpointNote", "return s.first, \"\"", "./brokers/kafka", "TestRewind$/TablesAreMissing"},
	{"rewind: a gap is not reported", "internal/checkpoint/keeper.go",
		"if first >= end {", "if first >= 0 {", "./brokers/kafka", "TestRewind$/GapIsReadOnRequest"},
	{"rewind: a mark that an offset reset has kept is trusted", "internal/checkpoint/start.go",
		"if !ok || m.offset != a.Committed {", "if !ok {", "./brokers/kafka", "TestRewind$/OperatorReset"},
	{"rewind: a renamed subscriber reads the topic again", "internal/checkpoint/start.go",
		"if m.owner != ownerOf(k.guard.Subscriber, a.Partition) {", "if false {", "./brokers/kafka", "TestRewind$/RenamedSubscriber"},
	{"rewind: old work is repeated without confirmation", "internal/checkpoint/start.go",
		"if age <= limit {", "if age >= 0 {", "./brokers/kafka", "TestRewind$/OldWorkWaits"},
	{"rewind: an idle partition does not notice a restore", "internal/checkpoint/keeper.go",
		" || got.Offset < want.Offset {", " {", "./brokers/kafka", "TestRewind$/RestoreWhileRunning"},
	{"pause: a restarted worker begins before it has read the pauses", "internal/heartbeat/heartbeat.go",
		"attempt <= startAttempts;", "attempt < 0;", "./workers", "TestPauseSurvivesARestart"},
	{"pause: the source leaves a queue that expires", "brokers/rabbitmq/source_wait.go",
		"if declared[argExpires] != nil {", "if false {", "./brokers/rabbitmq", "StaysSubscribedToAQueueThatExpires"},
	{"status: a handler is healthy again after each timeout", "internal/heartbeat/history.go",
		"case progressed || idle:", "case progressed || idle || true:", "./internal/heartbeat", "TestHandlerStaysHung"},
}
