package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer/consumertest/faultproxy"
)

// The outcomes of a message after a crash, as defined in docs/contributing/rules.md.
const (
	becomesNew       = "new"
	becomesDuplicate = "duplicate"
	isDone           = "done"
	isLost           = "LOST"
)

// crashRow is a point between the arrival of the message "m" and its acknowledgement.
type crashRow struct {
	title string
	// holdAt is the point and message ID at which the worker waits for the fault.
	holdAt string
	// stalls, if set, lets the worker continue until the returned trap triggers.
	stalls   func(*cell) *faultproxy.Trap
	loses    bool     // the stalled data is always lost
	sends    []string // nil for "m" alone
	prefetch int
}

var crashRows = []crashRow{
	{title: "received, not started", sends: []string{"before", "m"}, holdAt: "handling before"},
	{title: "claimed", holdAt: "claimed m"},
	{title: "in the handler", holdAt: "handling m"},
	{title: "handler finished, `COMMIT` not sent", holdAt: "handled m"},
	{title: "`COMMIT` sent, not executed", holdAt: "handled m", stalls: (*cell).stallCommit},
	{title: "`COMMIT` executed, response not received", holdAt: "handled m", stalls: (*cell).stallResponse, loses: true},
	{title: "committed, not acknowledged", holdAt: "committed m"},
	{title: "acknowledgement sent, not received", holdAt: "committed m", stalls: (*cell).stallAck, loses: true},
	{title: "acknowledged", sends: []string{"m", "after"}, holdAt: "claimed after", prefetch: 1},
}

// crashColumn is a component that fails.
type crashColumn struct {
	name, title string
	cluster     func(*testing.T) *cluster
	becomes     []string // by row; what follows the first word is a footnote
}

var crashColumns = []crashColumn{
	{"worker", "Worker crash", workerDies, []string{
		"new", "new", "new", "new", "new ¹", "duplicate", "duplicate", "duplicate", "done"}},
	{"restart", "Database restart", databaseRestarts, []string{
		"new", "new", "new", "new", "new", "duplicate", "done", "duplicate", "done"}},
	{"failover", "Failover to a lagging standby", databaseFailsOver, []string{
		"new", "new", "new", "new", "new", "new ²", "LOST ³", "new ²", "LOST ³"}},
	{"synchronous", "Failover to a synchronous standby", databaseFailsOverInSync, []string{
		"new", "new", "new", "new", "new", "duplicate", "done", "duplicate", "done"}},
	{"broker", "Broker crash", brokerDies, []string{
		"new", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "done ⁴"}},
	{"network-database", "Database network failure", networkToDatabaseCut, []string{
		"new", "new", "new", "new", "new ¹", "duplicate", "done", "duplicate", "done"}},
	{"network-broker", "Broker network failure", networkToBrokerCut, []string{
		"new", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "duplicate", "done"}},
}

// Each cell of the matrix in docs/contributing/rules.md holds a worker at the row's point and injects the
// column's fault. All rows of a column share one injection.
func TestCrashMatrix(t *testing.T) {
	t.Parallel()
	for _, column := range crashColumns {
		t.Run(column.name, func(t *testing.T) {
			t.Parallel()
			require.Len(t, column.becomes, len(crashRows))
			s := column.cluster(t)
			cells := make([]*cell, len(crashRows))
			for i, row := range crashRows {
				cells[i] = s.newCell(row)
			}
			s.ready(cells)
			for _, c := range cells {
				c.advance()
			}
			s.inject(cells)
			for _, c := range cells {
				c.resumeAfterFault(s.severs)
			}
			s.repair(cells)
			for i, c := range cells {
				t.Run(fmt.Sprint(i+1), func(t *testing.T) {
					t.Parallel()
					want, _, _ := strings.Cut(column.becomes[i], " ")
					c.on(t)
					require.Equal(t, want, c.outcome(), "%s when %s", crashRows[i].title, column.title)
				})
			}
		})
	}
}
