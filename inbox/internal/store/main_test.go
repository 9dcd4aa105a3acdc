package store

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// Most tests of this package are in test/inbox.
func TestMain(m *testing.M) {
	testmain.Need("DATABASE_URL")
	goleak.VerifyTestMain(m)
}
