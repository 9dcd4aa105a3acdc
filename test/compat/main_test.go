package compat

import (
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.LeaveToMake()
	m.Run()
}
