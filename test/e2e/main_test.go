package e2e

import (
	"flag"
	"log"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

// limit is the timeout for expected events, sized for a busy machine.
const limit = 2 * time.Minute

// tick is the polling interval.
const tick = 20 * time.Millisecond

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		os.Exit(childMain())
	}
	if schema := os.Getenv(cachingSchemaVariable); schema != "" {
		if err := cachingService(schema); err != nil {
			log.Fatal(err)
		}
		return
	}
	if interval := os.Getenv(intervalVariable); interval != "" {
		if err := periodicService(interval); err != nil {
			log.Fatal(err)
		}
		return
	}
	testmain.LeaveToMake()
	testmain.Need("DATABASE_URL", "AMQP_URL", "KAFKA_BROKERS")
	raiseParallelism()
	goleak.VerifyTestMain(m)
}

// raiseParallelism runs more tests at once than there are CPUs, because they mostly wait. An explicit
// -parallel takes precedence.
func raiseParallelism() {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", "8") // an error would mean that the flag is gone
	}
}
