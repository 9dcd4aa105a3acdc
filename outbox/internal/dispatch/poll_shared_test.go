package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/util/sharedpoll"
)

func TestOnlyAnOutageFailsEveryPollOfAGroup(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		err, ofOthers error
		sends         int64
	}{
		"rejected": {err: &pgconn.PgError{}, sends: 4},
		"stopped":  {err: context.Canceled, sends: 4},
		"outage":   {err: context.DeadlineExceeded, ofOthers: context.DeadlineExceeded, sends: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var sends atomic.Int64
				send := func(adds ...addFunc) error {
					sends.Add(1)
					var b pgx.Batch
					for _, add := range adds {
						add(&b)
					}
					for _, query := range b.QueuedQueries {
						if query.SQL == "faulty" {
							return test.err
						}
					}
					return nil
				}
				ctx := sharedpoll.Enable(t.Context())
				statements := []string{"faulty", "healthy", "healthy"}
				errs := make([]error, len(statements))
				var polling sync.WaitGroup
				for i, sql := range statements {
					polling.Go(func() { errs[i] = sendShared(ctx, nil, func(b *pgx.Batch) { b.Queue(sql) }, send) })
				}
				polling.Wait()
				require.Equal(t, []error{test.err, test.ofOthers, test.ofOthers}, errs)
				require.Equal(t, test.sends, sends.Load())
			})
		})
	}
}
