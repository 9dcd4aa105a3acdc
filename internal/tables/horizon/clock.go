package horizon

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// maxClockSkew tolerates the drift of a host without time synchronization, but not a wrong time zone or date.
const maxClockSkew = 5 * time.Minute

// ClockSkew returns how far the database's clock is ahead of the local one, or zero if the two are
// within five minutes. A transaction on conn must have begun recently, because now() is its start time.
func ClockSkew(ctx context.Context, conn *pgx.Conn) (time.Duration, error) {
	var millis int64
	sent := time.Now()
	if err := conn.QueryRow(ctx, `select (extract(epoch from now()) * 1000)::int8`, pgx.QueryExecModeExec).Scan(&millis); err != nil {
		return 0, err
	}
	server := time.UnixMilli(millis)
	if ahead := time.Until(server); ahead > maxClockSkew {
		return ahead, nil
	}
	if behind := sent.Sub(server); behind > maxClockSkew {
		return -behind, nil
	}
	return 0, nil
}

// SkewError describes a result of [ClockSkew]. It returns nil for zero.
func SkewError(skew time.Duration) error {
	if skew == 0 {
		return nil
	}
	direction := "ahead of"
	if skew < 0 {
		direction = "behind"
	}
	return fmt.Errorf("the database's clock is %v %s this host's, so deduplication records could expire early: synchronize the clocks",
		skew.Abs().Round(time.Second), direction)
}
