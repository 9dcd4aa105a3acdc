package drill

import (
	"bufio"
	"io"
	"os"
	"strings"
	"sync"
)

// The line protocol between worker and parent: a keyword, optionally followed by IDs.
const (
	lineRunning   = "running"   // the source runs, but may stand by
	lineServing   = "serving"   // a new stream
	lineEnded     = "ended"     // a stream ended with these IDs unsettled
	lineDelivered = "delivered" // by the broker, and not handled yet
	lineSettled   = "settled"   // committed, and about to be acknowledged
	lineHeld      = "held"      // committed, and not acknowledged
	lineUsage     = "vitals"    // memory and goroutine count
	lineArm       = "arm"       // from the parent: hold from now on
)

// parentPipe is a worker's connection to its parent. Data in a pipe survives the writer's death.
type parentPipe struct {
	mu  sync.Mutex
	out io.Writer
}

// report writes one line, or exits if the parent is gone.
func (p *parentPipe) report(word string, ids ...string) {
	line := word + " " + strings.Join(ids, " ") + "\n"
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := io.WriteString(p.out, line); err != nil {
		os.Exit(exitOrphaned)
	}
}

// readCommands executes the parent's commands. It exits the process at EOF, when the parent is gone.
func readCommands(in io.Reader, arm func()) {
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		if lines.Text() == lineArm {
			arm()
		}
	}
	os.Exit(exitOrphaned)
}
