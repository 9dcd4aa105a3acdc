package simulation

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/operator/status"
)

// readLevel returns the level of a schema. testdata/release_test.go has its counterpart for another release.
func readLevel(ctx context.Context, pool *pgxpool.Pool, schema string) (level, error) {
	s, err := status.Read(ctx, pool, schema)
	if err != nil || s.OK {
		return levelOK, err
	}
	return level(s.Findings[0].Level), nil
}

// violations describes how a differs from what the person on call expects of incident i. Unlike a
// regression, a violation cannot be accepted.
func (a alert) violations(i incident) (found []string) {
	pages := a.highest == levelCritical
	if i.neverPages && pages {
		found = append(found, fmt.Sprintf("status is critical after %v, although other messages succeed", a.after))
	}
	if i.pagesWithin > 0 && (!pages || a.after > i.pagesWithin) {
		found = append(found, fmt.Sprintf("status is not critical within %v, although nothing succeeds", i.pagesWithin))
	}
	if i.pagesWithin > 0 && pages && a.relapsed {
		found = append(found, "status does not stay critical until the outage ends")
	}
	return found
}

// regressions describes how a is clearly worse than the accepted alert. An incident near a threshold has
// another level in each run, so only a page that has stayed must come again, and a warning may come and go.
func (a alert) regressions(accepted alert) (found []string) {
	pagedSteadily := accepted.last == levelCritical && accepted.changes <= 2
	if limit := accepted.after*13/10 + time.Minute; pagedSteadily && (a.highest != levelCritical || a.after > limit) {
		found = append(found, fmt.Sprintf("status is not critical within %v", limit))
	}
	if a.last == levelCritical && accepted.highest != levelCritical {
		found = append(found, "status has become critical")
	}
	if limit := 2*accepted.changes + 4; a.highest == levelCritical && a.changes > limit {
		found = append(found, fmt.Sprintf("the level of status changed %d times, and the limit is %d", a.changes, limit))
	}
	return found
}
