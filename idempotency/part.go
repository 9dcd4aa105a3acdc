package idempotency

import (
	"context"

	"github.com/ackafter/ackafter/internal/postgres/fence"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// partOf returns the share of the pool from which call gets its connection. Each operation has one.
// Calls within a handler have another, because their callers may hold all of the first.
func partOf(ctx context.Context, call Call) pgtx.Part {
	if fence.FromContext(ctx) != nil {
		return pgtx.Part{Name: call.Operation + " within a handler", Route: true}
	}
	return pgtx.Part{Name: call.Operation, Route: true}
}
