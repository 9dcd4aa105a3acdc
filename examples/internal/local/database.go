package local

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/internal/dev/testutil/checkout"
	"github.com/ackafter/ackafter/internal/dev/testutil/embeddedpg"
)

// Database returns the URL of a PostgreSQL server: DATABASE_URL if set, else the server of `make
// services` if it responds, else a temporary one. A temporary server is removed by stop, or when this
// process exits. ctx limits only the startup.
func Database(ctx context.Context) (url string, stop func(), err error) {
	if url, err := checkout.Lookup("DATABASE_URL"); err == nil && (os.Getenv("DATABASE_URL") != "" || responds(ctx, url)) {
		return url, func() {}, nil
	}
	fmt.Fprintln(os.Stderr, "DATABASE_URL is not set: starting a PostgreSQL for this run …")
	return embeddedpg.Start(ctx)
}

func responds(ctx context.Context, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := pgconn.Connect(ctx, url)
	return err == nil && conn.Close(ctx) == nil
}
