package compat

import (
	"os"
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

func TestMain(m *testing.M) {
	testmain.LeaveToMake()
	m.Run()
	_ = os.RemoveAll(released.dir) // does nothing if no test has needed it
}
