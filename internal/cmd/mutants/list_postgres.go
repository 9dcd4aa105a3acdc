package main

var postgresMutants = []mutant{
	{"a connection to a standby is kept", "internal/postgres/pgerr/pgerr.go",
		`"call_bool_check_hook"`, `"other"`, "./internal/postgres/pgtx", "ConnectionToAStandby"},
	{"no unique key", "migrations/sql/001_processed_messages.sql",
		"primary key (subscriber_id, message_id)", "unique (subscriber_id, message_id, processed_at)", "./inbox", "OneEffect"},
	{"migrations: a large table is indexed in the transaction", "migrations/files.go",
		"indexes.Guard(m.up)", "m.up", "./migrations", "NoMigrationScans"},
	{"migrations: an invalid index counts as built", "internal/postgres/indexes/indexes.go",
		"x.indisvalid is not true", "x.indisvalid is null", "./migrations", "InterruptedIndexBuild"},
	{"migrations: retries request locks during a backup", "migrations/start.go",
		"!first && !remains", "!first || !remains", "./migrations", "RequestsNoLock"},
	{"pgerr: a pooler's error is final", "internal/postgres/pgerr/pgerr.go",
		`pgErr.Routine == "" ||`, `false &&`, "./internal/postgres/pgerr", "Pooler"},
	{"pgtx: the library may hold the whole pool", "internal/postgres/pgtx/budget.go",
		"MaxConns()-1", "MaxConns()", "./internal/postgres/pgtx", "LeavesOneConnection"},
	{"pgtx: a stalled budget never overflows", "internal/postgres/pgtx/budget.go",
		"stalled && overflow == nil", "stalled && false", "./internal/postgres/pgtx", "LeavesOneConnection"},
	{"pgtx: read-only connections are reused", "internal/postgres/pgtx/conn.go",
		"pgerr.ReadOnlyTransaction, pgerr.InsufficientPrivilege", "pgerr.InsufficientPrivilege", "./internal/postgres/pgtx", "ReplacesReadOnly"},
	{"migrations: an index build commits after its lock is released", "internal/postgres/indexes/build.go",
		`gap.CreateSQL(schema), "begin", "commit")`, "gap.CreateSQL(schema))", "./migrations", "CommitsBeforeItsLock"},
}
