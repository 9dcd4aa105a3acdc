package layout

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// invisibleSQL selects the transactions that the coordinator has committed and a data node has only prepared, and a node
// that may have some but does not respond. $1 limits the transactions unless it is null.
const invisibleSQL = `with nodes as materialized (
	select groupid, nodename || ':' || nodeport as address, success, result
	from pg_catalog.pg_dist_node join pg_catalog.run_command_on_workers(
		'select string_agg(gid, chr(10)) from pg_catalog.pg_prepared_xacts where database = current_database()') using (nodename, nodeport))
select array(select gid from nodes join pg_catalog.pg_dist_transaction using (groupid)
		where success and gid = any (string_to_array(result, chr(10))) and ($1::text[] is null or gid = any ($1::text[]))),
	coalesce((select min(address) from nodes where not success and groupid in (select groupid from pg_catalog.pg_dist_transaction)), '')`

// A healthy transaction is invisible on a node for a moment too. One that stays so through all looks has lost its connection.
const (
	looks     = 10
	lookDelay = 50 * time.Millisecond
)

// CheckVisible returns nil if every transaction that Citus had committed before the call is visible on its data nodes.
// If a node fails during a commit, its part stays invisible until Citus recovers it. The server must be Citus.
func CheckVisible(ctx context.Context, db DB) error {
	var invisible []string
	for range looks {
		var unreachable string
		if err := db.QueryRow(ctx, invisibleSQL, pgx.QueryExecModeExec, invisible).Scan(&invisible, &unreachable); err != nil {
			return fmt.Errorf("look for transactions that Citus has not recovered: %w", err)
		}
		switch {
		case unreachable != "":
			return fmt.Errorf("the Citus data node %s does not respond, and may have committed transactions that are not visible yet", unreachable)
		case len(invisible) == 0:
			return nil
		case !syncutil.Sleep(ctx, lookDelay):
			return ctx.Err()
		}
	}
	return fmt.Errorf("the committed transaction %s is invisible on a data node until Citus recovers it, every citus.recover_2pc_interval", invisible[0])
}
