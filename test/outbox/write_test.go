package outbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

// The test covers each write function, each pgx query mode, and a retry from failed_messages.
func TestEventArrivesWhole(t *testing.T) {
	events := []outbox.Event{
		{ID: `ü"'\`, Topic: "t", Key: "{k}", Type: "NULL", Body: []byte{0, 255, '\\'}, Headers: consumer.Headers{
			{Key: `a,"\}`, Value: []byte{0, 255}}, {Key: "NULL"}, {Key: "NULL", Value: []byte{}}, {Key: "traceparent", Value: []byte{0}},
		}},
		{ID: "tombstone", Topic: "t", Key: `\x41`},
		{ID: "empty", Topic: "t", Body: []byte{}},
	}
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode.String(), func(t *testing.T) {
			s := newFixture(t)
			config := s.Config()
			config.ConnConfig.DefaultQueryExecMode = mode
			pool, err := pgxpool.NewWithConfig(t.Context(), config)
			require.NoError(t, err)
			t.Cleanup(pool.Close)
			s = fixtureOn(t, &pgtest.DB{Pool: pool, Schema: s.Schema})
			s.write(events...)
			s.handle(func(ctx context.Context, tx pgx.Tx, _ *consumer.Message) error {
				return s.writer.Write(ctx, tx, events...)
			}, "m")
			db := stdlib.OpenDBFromPool(pool)
			defer db.Close()
			require.ErrorContains(t, s.writer.WriteSQL(t.Context(), db, events...), "*sql.DB is not a transaction")
			tx, err := db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			require.NoError(t, errors.Join(s.writer.WriteSQL(t.Context(), tx, events...), tx.Commit()))

			s.failWith(func(m *consumer.Message) error {
				assert.Contains(t, events, outbox.Event{ID: m.ID, Topic: m.Topic, Key: string(m.Key), Type: m.Type, Body: m.Body, Headers: m.Headers})
				if m.Attempt < 3 {
					return errors.New("no text: \x00\xff")
				}
				return nil
			})
			s.dispatch(outbox.Config{RetryLater: fastRetries()})
			s.awaitRows(0, "outbox")
			s.awaitRows(0, "failed_messages")
			require.Len(t, s.published(), 3*len(events))
		})
	}
}

func TestWriteRejectsInvalidEvents(t *testing.T) {
	s := newFixture(t)
	tx := s.open()
	for want, e := range map[string]outbox.Event{
		"Event.Topic is empty": {Topic: " "},
		"more than 512":        {Topic: "t", ID: strings.Repeat("x", 513)},
		"refuse Event.ID":      {Topic: "t", ID: "\x00"},
		"Event.Type":           {Topic: "t", Type: "\xff"},
		"Event.Destination":    {Topic: "t", Destination: "\x00"},
		"Event.Headers[0]":     {Topic: "t", Headers: consumer.Headers{{}}},
		"Writer.MaxBytes":      {Topic: "t", Body: make([]byte, 16<<20)},
	} {
		err := s.writer.Write(t.Context(), tx, outbox.Event{Topic: "valid"}, e)
		require.ErrorIs(t, err, outbox.ErrInvalid)
		require.ErrorContains(t, err, want)
		require.True(t, consumer.IsPermanent(err))
	}
	require.NoError(t, tx.Commit(t.Context()))
	require.Zero(t, s.Int(t, "select count(*) from %s.outbox"))
	require.ErrorContains(t, outbox.Writer{Schema: "missing"}.Write(t.Context(), s.open(), outbox.Event{Topic: "t"}), "migrations.Apply")
}
