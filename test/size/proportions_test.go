package size

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// With about fifty records for each discarded message, the planner prefers hashing all records to a lookup for each message.
func TestDiscardsAreListedWithoutReadingOtherRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server")
	}
	t.Parallel()
	const otherRecords = 50 * largeSize
	db := newDatabase(t, subprocess.Build(t, "../..", "./cmd/ackafter"), largeSize, fresh)
	db.exec(t, fmt.Sprintf(`insert into ackafter.processed_messages (subscriber_id, message_id)
select 'clicks', md5(i::text) from generate_series(1, %d) i;
analyze ackafter.processed_messages`, otherRecords))
	readStatements(t, db.log) // those of the setup do not count

	for _, task := range []task{
		command("failures list --discarded", "expired-1"),
		command("failures list --discarded --subscriber shipping", "expired-1"),
		get("/discarded", "expired-1"),
		get("/restore-all", "shipping"),
	} {
		t.Run(task.name, func(t *testing.T) {
			rows, costliest := sum(db.run(t, task), node.rows)
			t.Logf("%d rows", rows)
			require.Less(t, rows, otherRecords, "most of them in:\n%s", costliest)
		})
	}
}
