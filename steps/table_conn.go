package steps

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
	"github.com/ackafter/ackafter/internal/postgres/txguard"
	"github.com/ackafter/ackafter/internal/syncutil"
)

// rejectedDelay is the time between attempts to get a connection from a server that has no more.
const rejectedDelay = 100 * time.Millisecond

// withAnyConn calls fn with one of the store's connections. If the server permits no more, the pool of the
// calling handler may hold them all, so it also tries that pool, in which handlers leave one free.
func (t *table) withAnyConn(ctx context.Context, fn func(*pgxpool.Conn) error) error {
	for {
		err := pgtx.WithConn(ctx, t.pool, fn)
		if !pgerr.Is(err, pgerr.TooManyConnections) || !t.canBorrow(ctx) {
			return err
		}
		err = pgtx.WithConn(ctx, txguard.PoolOf(ctx), fn)
		if !pgerr.Is(err, pgerr.TooManyConnections) || !syncutil.Sleep(ctx, rejectedDelay) {
			return err
		}
	}
}

// canBorrow requires a notice handler, without which a commit that no standby has confirmed would go unnoticed.
func (t *table) canBorrow(ctx context.Context) bool {
	return t.sharesDatabase(ctx) && txguard.PoolOf(ctx).Config().ConnConfig.OnNotice != nil
}
