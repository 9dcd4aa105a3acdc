package equivalence

import (
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// feeHolder is the other transaction of Case.BusyFees. It is safe for concurrent use.
type feeHolder struct {
	t  *testing.T
	db *pgtest.DB

	mu sync.Mutex
	tx pgx.Tx // nil while the row is free
}

// hold locks the row of FeeAccount, unless it is locked already.
func (h *feeHolder) hold() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tx != nil {
		return
	}
	tx, err := h.db.Begin(h.t.Context())
	if !assert.NoError(h.t, err) {
		return
	}
	h.tx = tx
	_, err = tx.Exec(h.t.Context(), h.db.SQL(`select from %s.accounts where id = $1 for update skip locked`), FeeAccount)
	assert.NoError(h.t, err)
}

// release may be called repeatedly.
func (h *feeHolder) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tx != nil {
		assert.NoError(h.t, h.tx.Rollback(h.t.Context()))
		h.tx = nil
	}
}
