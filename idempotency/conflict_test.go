package idempotency_test

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/idempotency"
)

const lockTimeout = "a real lock timeout"

// failInSavepoint causes the given condition, and leaves tx usable, as GORM's Transaction does.
func (s *shop) failInSavepoint(ctx context.Context, tx pgx.Tx, condition string) {
	statement := "do $$ begin raise " + condition + "; end $$"
	if condition == lockTimeout {
		const lock = `select pg_advisory_xact_lock(hashtext('%s'))`
		holder, err := s.Begin(ctx)
		require.NoError(s.t, err)
		defer func() { assert.NoError(s.t, holder.Rollback(ctx)) }()
		_, err = holder.Exec(ctx, s.SQL(lock))
		require.NoError(s.t, err)
		statement = s.SQL(`set local lock_timeout = 1; ` + lock)
	}
	assert.Error(s.t, pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, statement)
		return err
	}))
}

// The first run of the handler fails and responds with status. A second run pays.
//
// Guarantee: R7.
func TestConflictInASavepointIsNotFinal(t *testing.T) {
	t.Parallel()
	keepAll := func(int) bool { return true }
	for name, test := range map[string]struct {
		condition    string
		status       int
		keep         func(int) bool
		first, retry int
	}{
		"deadlock":              {"deadlock_detected", 500, nil, 503, 201},
		"kept deadlock":         {"deadlock_detected", 500, keepAll, 503, 201},
		"kept as 502":           {"serialization_failure", 502, keepAll, 503, 201},
		"kept as 409":           {"deadlock_detected", 409, keepAll, 503, 201},
		"lock timeout":          {lockTimeout, 500, nil, 503, 201},
		"the handler's own 409": {"deadlock_detected", 409, nil, 409, 201},
		"expected lock timeout": {lockTimeout, 423, keepAll, 423, 423},
		"no conflict":           {"division_by_zero", 500, keepAll, 500, 500},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			failed := false
			h := s.handle(config{Keep: test.keep}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
				s.insertPayment(r.Context(), tx)
				if failed {
					w.WriteHeader(http.StatusCreated)
					return
				}
				failed = true
				s.failInSavepoint(r.Context(), tx, test.condition)
				w.WriteHeader(test.status)
			})
			require.Equal(t, test.first, post(h).Code)
			require.Equal(t, test.retry, post(h).Code)
			if test.retry == http.StatusCreated {
				s.requireRows(1, "completed")
			} else {
				s.requireRows(0, "failed")
			}
		})
	}
}

func TestHandlerMayRepeatItsSavepointAfterAConflict(t *testing.T) {
	s := newShop(t)
	h := s.handle(config{}, func(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
		s.failInSavepoint(r.Context(), tx, "deadlock_detected")
		s.pay(tx, w, r)
	})
	requireResponse(t, "201 payment 1", post(h))
	s.requireRows(1, "completed")
}

// The handlers of gin, echo and gRPC return errors that often do not wrap their cause.
func TestErrorThatHidesAConflictIsUnavailable(t *testing.T) {
	s := newShop(t)
	opaque := errors.New("not paid")
	for condition, transient := range map[string]bool{"deadlock_detected": true, "division_by_zero": false} {
		call := idempotency.Call{Tenant: "alice", Operation: "pay", Key: "k"}
		_, err := s.keys(config{}).Do(t.Context(), call, func(ctx context.Context, tx pgx.Tx) (answer, error) {
			s.insertPayment(ctx, tx)
			s.failInSavepoint(ctx, tx, condition)
			return answer{}, opaque
		})
		require.ErrorIs(t, err, opaque)
		require.Equal(t, transient, errors.Is(err, idempotency.ErrUnavailable), condition)
	}
	s.requireRows(0)
}
