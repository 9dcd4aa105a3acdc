package main

var afterCommitMutants = []mutant{
	{"after commit: a function follows a failed commit", "inbox/internal/store/session.go",
		"c, done); err != nil {", "c, done); err != nil {\n\t\ts.conn.Committed(ctx, done.AfterCommit, nil)", "./test/e2e", "CacheAndCounter"},
	{"after commit: a function survives the rollback of its savepoint", "internal/handlertx/txguard/aftercommit.go",
		"if remains[c.mark] {", "if remains[\"\"] {", "./test/inbox", "AfterCommitIsUndone"},
	{"after commit: a failed message of a committed batch keeps its function", "internal/handlertx/txguard/guard.go",
		"g.atCommit.callbacks = g.atCommit.callbacks[:g.tenure.earlierCallbacks]", "", "./test/inbox", "AfterCommitIgnoresAFailedMessage"},
	{"after commit: a goroutine of a failed handler registers a function", "internal/handlertx/txguard/aftercommit.go",
		"return h == nil || h.MessageID() == g.tenure.message.ID", "return true", "./test/inbox", "AfterCommitIgnoresAFailedMessage"},
	{"after commit: a function follows a stored error response", "idempotency/transaction.go",
		"if t.cfg.commits(answer.Status) {\n\t\tt.conn.Committed", "if true {\n\t\tt.conn.Committed", "./idempotency", "AfterCommit"},
	{"after commit: a message's context is canceled before its functions", "consumer/aftercommit.go",
		"if functions == nil || inv.handlerErr != nil {", "if true {", "./test/inbox", "AfterCommitCanUse"},
	{"after commit: a request's context is canceled before its functions", "idempotency/transaction.go",
		"t.afterCommit.CancelHandler = cancel", "t.afterCommit.CancelHandler = cancel\n\tcancel()", "./idempotency", "AfterCommit"},
	{"after commit: a failed handler gets ErrNoHandler", "internal/handlertx/aftercommit/aftercommit.go",
		"f != nil && HandlerOf(f.Ctx) == HandlerOf(ctx)", "f != nil", "./test/inbox", "AfterCommitIgnoresAFailedMessage"},
}
