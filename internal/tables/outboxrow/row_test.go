package outboxrow_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/tables/outboxrow"
)

// Receivers have stored these IDs.
func TestDerivedIDsDoNotChange(t *testing.T) {
	t.Parallel()
	assert.Equal(t, "a93d6001-4023-8313-85ec-5f60c8ae4aa0", outboxrow.DerivedID("billing", "m-1", 0))
	assert.Equal(t, "96a1b7f2-bbb4-89f4-8026-01c8d3c551d8", outboxrow.DerivedID("billing", "m-1", 1))
	assert.Equal(t, "388d263d-d09a-8a58-9d07-3af53032f674", outboxrow.DerivedID("b\u00fcro", "", 70_000))
}
