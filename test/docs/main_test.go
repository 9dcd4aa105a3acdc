package docs

import (
	"testing"

	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.LeaveToMake()
	m.Run()
}
