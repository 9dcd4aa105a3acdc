package app

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// commitModesSQL records the value that synchronous_commit has when a change commits.
const commitModesSQL = `create table @.commit_modes (mode text);
create function @.record_mode() returns trigger language plpgsql as $$ begin
	insert into @.commit_modes values (concat_ws(' ', tg_op, tg_table_name, to_jsonb(old) ->> 'destination', current_setting('synchronous_commit')));
	return null;
end $$;
create constraint trigger record_mode after insert or delete on @.outbox initially deferred for each row execute function @.record_mode();
create constraint trigger record_mode after insert on @.outbox_leases initially deferred for each row execute function @.record_mode();
create constraint trigger record_mode after insert on @.processed_messages initially deferred for each row execute function @.record_mode()`

// A broker's receivers may not deduplicate, so the deletion of its events stays durable.
func TestOnlyTheCleanupOfCommandsCommitsWithoutAFlush(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.cfg.ConfigurePool = func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["synchronous_commit"] = "on" }
		var handled atomic.Int64
		app := s.replica(1, func(*consumer.Message) error {
			time.Sleep(300 * time.Millisecond) // so that it gets a lease
			handled.Add(1)
			return nil
		})
		app.Publish(new(countingPublisher), func(c *outbox.Config) { c.Destination = "mail" })
		_, err := app.Pool().Exec(s.t.Context(), strings.ReplaceAll(commitModesSQL, "@", s.cfg.Schema))
		require.NoError(s.t, err)
		s.run(app)

		s.write(app, append(commands(8, 8, 1), outbox.Event{Destination: "mail", Topic: "mail"})...)
		s.within(5*time.Second, &handled, 8)
		time.Sleep(time.Second)
		rows, _ := app.Pool().Query(s.t.Context(), "select distinct mode from "+s.cfg.Schema+".commit_modes")
		modes, err := pgx.CollectRows(rows, pgx.RowTo[string])
		require.NoError(s.t, err)
		require.ElementsMatch(s.t, []string{
			"INSERT outbox on", "INSERT processed_messages on", "DELETE outbox mail on",
			"INSERT outbox_leases off", "DELETE outbox jobs off",
		}, modes)
	})
}
