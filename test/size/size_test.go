package size

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

const (
	smallSize = 100
	largeSize = 10 * smallSize

	// maxGrowth allows for deeper indexes and other plans. A quadratic query grows a hundredfold.
	maxGrowth = 25

	// ceiling is the cost of searching the rows of one kind for each row of another. It applies whatever the count at
	// the small size is, because the planner may rightly scan a small table for each row.
	ceiling = largeSize * largeSize / 2
)

// measures lists what is counted.
var measures = []struct {
	unit  string
	count func(node) int
	// floor is always acceptable at the large size. It is about one pass over all tables.
	floor int
}{
	{"rows", node.rows, 40 * largeSize},
	{"pages", node.pages, 2 * largeSize},
}

func TestMain(m *testing.M) {
	testmain.LeaveToMake()
	goleak.VerifyTestMain(m)
}

func TestReadsGrowNoFasterThanTheData(t *testing.T) {
	testmain.SkipIfShort(t)
	cli := subprocess.Build(t, "../..", "./cmd/ackafter")
	t.Run("every command is known", func(t *testing.T) { checkCommands(t, cli) })
	for _, stats := range []statistics{fresh, ofEmptyTables, ofEarlierData} {
		t.Run(string(stats), func(t *testing.T) {
			t.Parallel()
			small := newDatabase(t, cli, smallSize, stats)
			large := newDatabase(t, cli, largeSize, stats)
			for _, task := range tasks() {
				t.Run(task.name, func(t *testing.T) { checkGrowth(t, small.run(t, task), large.run(t, task)) })
			}
		})
	}
}

func checkGrowth(t *testing.T, small, large []statement) {
	t.Helper()
	for _, m := range measures {
		before, _ := sum(small, m.count)
		after, costliest := sum(large, m.count)
		t.Logf("%d and %d %s", before, after, m.unit)
		if after > min(max(maxGrowth*before, m.floor), ceiling) {
			t.Errorf("with ten times the data, it read %d %s instead of %d, most of them in:\n%s", after, m.unit, before, costliest)
		}
	}
}
