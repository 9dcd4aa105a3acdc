//go:build unix

package docs

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
)

// service is an app with defaults, and a handler that stores a row for each message.
type service struct {
	t   *testing.T
	db  *pgtest.DB
	app *ackafter.App
}

func newService(t *testing.T) service {
	db := pgtest.New(t)
	db.MustExec(t, "create table %s.handled (id text)")
	app, err := ackafter.Open(t.Context(), ackafter.Config{
		DatabaseURL: pgtest.URL(t), Schema: db.Schema, Keep: 30 * 24 * time.Hour, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	require.NoError(t, err)
	t.Cleanup(app.Close)
	return service{t, db, app}
}

func (s service) Handle(ctx context.Context, tx pgx.Tx, m *consumer.Message) error {
	_, err := tx.Exec(ctx, "insert into "+s.db.Schema+".handled values ($1)", m.ID)
	return err
}

// start runs the app with c until the test ends.
func (s service) start(c ackafter.Consumer) {
	c.Name = "billing"
	s.app.Consume(c)
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(s.t, s.app.Run(s.t.Context())) })
	s.t.Cleanup(running.Wait)
}

func (s service) rows(from string) int { return s.db.Int(s.t, "select count(*) from %s."+from) }

func (s service) awaitRows(n int, from string) {
	s.t.Helper()
	poll.Equal(s.t, "the rows of "+from, n, func() int { return s.rows(from) })
}
