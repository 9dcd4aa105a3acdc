package soak

import (
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/drill"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// TestMain lets the test binary also act as a worker process.
func TestMain(m *testing.M) {
	if drill.IsWorker() {
		os.Exit(drill.WorkerMain())
	}
	testmain.LeaveToMake()
	testmain.Need("DATABASE_URL", "AMQP_URL", "KAFKA_BROKERS")
	goleak.VerifyTestMain(m)
}
