package outbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/outbox"
)

// scheduled returns an event that is due after delay.
func scheduled(id, key string, delay time.Duration) outbox.Event {
	return outbox.Event{ID: id, Topic: "t", Key: key, NotBefore: time.Now().Add(delay)}
}

func TestCancelAndRescheduleReportWhetherTheEventWasWaiting(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"pgx", "database/sql"} {
		t.Run(driver, func(t *testing.T) {
			s := newFixture(t)
			ctx := t.Context()
			s.write(scheduled("left", "", -time.Hour), scheduled("canceled", "", time.Hour), scheduled("advanced", "", time.Hour))
			s.dispatch(outbox.Config{})
			s.awaitSent(1)

			tx := s.open()
			cancel := func(id string) (bool, error) { return s.writer.Cancel(ctx, tx, id) }
			reschedule := func(id string) (bool, error) { return s.writer.Reschedule(ctx, tx, id, time.Time{}) }
			commit := func() error { return tx.Commit(ctx) }
			if driver == "database/sql" {
				db := stdlib.OpenDB(*s.Config().ConnConfig)
				defer db.Close()
				tx, err := db.BeginTx(ctx, nil)
				require.NoError(t, err)
				cancel = func(id string) (bool, error) { return s.writer.CancelSQL(ctx, tx, id) }
				reschedule = func(id string) (bool, error) { return s.writer.RescheduleSQL(ctx, tx, id, time.Time{}) }
				commit = tx.Commit
			}
			found := func(found bool, err error) bool {
				require.NoError(t, err)
				return found
			}
			_, err := cancel("")
			require.ErrorIs(t, err, outbox.ErrInvalid)
			require.False(t, found(cancel("left")))
			require.False(t, found(reschedule("left")))
			require.True(t, found(cancel("canceled")))
			require.False(t, found(cancel("canceled")))
			require.True(t, found(reschedule("advanced")))
			require.NoError(t, commit())
			s.awaitRows(0, "outbox_scheduled")
			require.Equal(t, []string{"left", "advanced"}, ids(s.published()))
		})
	}
}

func TestScheduledTimeMatchesTheSameTimeInAQuery(t *testing.T) {
	s := newFixture(t)
	due := time.Date(2999, 1, 1, 0, 0, 0, 999, time.UTC)
	s.write(outbox.Event{Topic: "t", NotBefore: due})
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.outbox_scheduled where not_before = $1", due))
}

func TestHandlerCancelsAnEventOfItsOwnTransaction(t *testing.T) {
	s := newFixture(t)
	s.MustExec(t, "create function %s.cancel(text) returns void language sql as 'delete from %s.outbox_scheduled where id = $1'")
	s.handle(func(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
		write := func() {
			assert.NoError(t, outbox.Write(ctx, tx, scheduled(m.ID, "", time.Hour), outbox.Event{Topic: "t"}))
		}
		write()
		switch m.ID {
		case "function":
			canceled, err := outbox.Cancel(ctx, tx, m.ID)
			assert.True(t, canceled)
			return err
		case "queued SQL":
			return inbox.Queue(tx, s.SQL("delete from %s.OUTBOX_SCHEDULED where id = $1"), m.ID)
		case "kept": // its SQL does not name the table
			_, err := tx.Exec(ctx, s.SQL("select %s.cancel('earlier message')"))
			return err
		}
		return nil
	}, "function", "queued SQL", "earlier message", "kept")
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.outbox_scheduled"))
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.outbox_scheduled where id = 'kept'"))
	require.Equal(t, 4, s.Int(t, "select count(*) from %s.outbox"))
}

// The dispatcher has no update privilege on outbox_scheduled, so it cannot lock rows.
func TestOpenCancellationDelaysOnlyItsKey(t *testing.T) {
	s := newFixture(t)
	s.write(scheduled("first", "a", -3*time.Hour), scheduled("second", "a", -2*time.Hour), scheduled("other", "b", -time.Hour))
	tx := s.open()
	savepoint, err := tx.Begin(t.Context())
	require.NoError(t, err)
	_, err = s.writer.Cancel(t.Context(), savepoint, "first")
	require.NoError(t, errors.Join(err, savepoint.Commit(t.Context())))

	pool := s.poolOfRole()
	s.MustExec(t, "revoke update on %s.outbox_scheduled from %s")
	s.dispatch(outbox.Config{Pool: pool})
	s.awaitSent(1)
	require.Equal(t, []string{"other"}, ids(s.published()))
	require.NoError(t, tx.Rollback(t.Context()))
	s.awaitRows(0, "outbox_scheduled")
	require.Equal(t, []string{"first", "second"}, ids(s.published()))
}

// A trigger stops the move between its read and its delete of the second row. Not every PostgreSQL
// version checks a ctid again when the row has changed meanwhile.
func TestEventPostponedDuringItsMoveStays(t *testing.T) {
	s := newFixture(t)
	s.write(scheduled("first", "", -2*time.Hour), scheduled("postponed", "", -time.Hour))
	s.MustExec(t, `create function %s.wait() returns trigger language plpgsql set lock_timeout = 0
as $$ begin perform pg_advisory_xact_lock(tg_relid::int8); return old; end $$;
create trigger wait before delete on %s.outbox_scheduled for each row when (old.id = 'first') execute function %s.wait()`)
	tx := s.open()
	_, err := tx.Exec(t.Context(), "select pg_advisory_xact_lock($1::regclass::oid::int8)", s.Table("outbox_scheduled"))
	require.NoError(t, err)
	s.dispatch(outbox.Config{})
	s.awaitRows(1, "outbox_scheduled s, pg_locks where id = 'first' and objid = s.tableoid and not granted")
	rescheduled, err := s.writer.Reschedule(t.Context(), tx, "postponed", time.Now().Add(time.Hour))
	require.NoError(t, errors.Join(err, tx.Commit(t.Context())))
	require.True(t, rescheduled)
	s.awaitSent(1)
	require.Equal(t, []string{"first"}, ids(s.published()))
}

// poolOfRole returns a pool for a role that is named like the schema, and has all privileges in it.
func (s *fixture) poolOfRole() *pgxpool.Pool {
	s.MustExec(s.t, strings.Join([]string{
		"create role %s", "grant usage on schema %s to %s",
		"grant all on all tables in schema %s to %s", "grant select on all sequences in schema %s to %s",
	}, ";"))
	s.t.Cleanup(func() { _, _ = s.Exec(context.Background(), s.SQL("drop owned by %s; drop role %s")) })
	return s.poolWith(func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["role"] = s.Schema })
}
