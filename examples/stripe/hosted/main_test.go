package main

import (
	"testing"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// TestMain adapts the tests that users copy to this repository, whose tests start their own server.
func TestMain(m *testing.M) {
	serverURL = pgtest.URL
	*customerCount = testmain.Size(*customerCount, 1000)
	m.Run()
}
