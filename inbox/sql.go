package inbox

import (
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// statements is the SQL for processed_messages and for transaction control.
type statements struct {
	begin string

	// claim takes (subscriber, ids, hashes) and returns the inserted IDs. It inserts in sorted order to
	// avoid deadlocks. It also sets a transaction-local lock_timeout, which saves a statement.
	claim string

	// claimOne takes (subscriber, id, hash) and reports the insert in its command tag. Returning no rows
	// makes it a fifth cheaper for the server than claim.
	claimOne string

	// insert takes (subscriber, id, hash). Unlike a claim, it fails if the record exists.
	insert string

	// lookup takes (subscriber, ids) and returns the existing records. At READ COMMITTED that includes
	// records whose commit the claim waited for.
	lookup string

	// assertSameTx takes (subscriber, id) and fails unless the current transaction inserted that record.
	assertSameTx string

	// confirm makes a transaction that found only duplicates wait for synchronous standbys. Records can
	// be visible but not replicated after a canceled commit or a server restart.
	confirm string

	// role takes (role) and sets it. A role that the handler has set may lack privileges on these tables.
	role string

	commit string

	// commitAndBegin starts the next transaction with the same isolation level.
	commitAndBegin string
}

// batchLockTimeout is short because batches can deadlock, which PostgreSQL by default detects only
// after a second. The runner then splits the batch.
const batchLockTimeout = 100 * time.Millisecond

// setTimeoutsSQL returns an expression that sets the timeouts of a handler's transaction.
func setTimeoutsSQL(cfg Config, lockTimeout time.Duration) string {
	const set = `pg_catalog.set_config('%s', '%d', true)`
	sql := fmt.Sprintf(set, "lock_timeout", pgtext.Milliseconds(lockTimeout))
	if cfg.IdleTimeout > 0 {
		sql += " || " + fmt.Sprintf(set, "idle_in_transaction_session_timeout", pgtext.Milliseconds(cfg.IdleTimeout))
	}
	return sql
}

func newStatements(cfg Config) statements {
	table := pgx.Identifier{cfg.Schema, "processed_messages"}.Sanitize()
	insert := `insert into ` + table + ` (subscriber_id, message_id, payload_hash)
`
	const once = `
on conflict (subscriber_id, message_id) do nothing`
	return statements{
		begin: "begin isolation level " + string(cfg.Isolation),
		claim: insert + `select $1::text, id, hash from unnest($2::text[], $3::bytea[]) as given (id, hash)
where (select ` + setTimeoutsSQL(cfg, cfg.lockTimeoutFor(2)) + `) is not null
order by id collate "C"` + once + `
returning message_id`,
		claimOne: insert + `values ($1::text, $2::text, case when ` + setTimeoutsSQL(cfg, cfg.LockTimeout) + ` is not null then $3::bytea end)` + once,
		insert:   insert + `values ($1::text, $2::text, $3::bytea)`,
		lookup: `select message_id, payload_hash, processed_at, pg_catalog.statement_timestamp() from ` + table + `
where subscriber_id = $1::text and message_id = any ($2::text[])`,
		assertSameTx: `select (case when exists (select from ` + table + `
	where subscriber_id = $1::text and message_id = $2::text and xmin = pg_current_xact_id_if_assigned()::xid)
	then '0' else '` + endedBySQL + `' end)::int`,
		confirm:        pgtx.ConfirmSQL,
		role:           "select pg_catalog.set_config('role', $1::text, true)",
		commit:         "commit",
		commitAndBegin: "commit and chain",
	}
}

// endedBySQL appears in the server's error when assertSameTx fails. Plain SQL cannot raise an error,
// so the statement casts this text to an integer.
const endedBySQL = "ackafter: the handler ended the transaction that holds its claim"
