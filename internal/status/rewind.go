package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/internal/checkpoint"
)

// awaitsRewind reports whether w has a partition that continues only after an operator's confirmation.
func awaitsRewind(w Worker) bool {
	return w.Presence == Alive && strings.Contains(w.Reason, checkpoint.ConfirmCommand)
}

// waitingRewind reports such a worker at once, because no grace period will end its wait.
func (j *subscriberJudge) waitingRewind() (found bool) {
	if !slices.ContainsFunc(j.Workers, awaitsRewind) {
		return false
	}
	advice := fmt.Sprintf("`ackafter rewinds list` shows them. Check their external calls, then run `%s --subscriber %q --yes`.",
		checkpoint.ConfirmCommand, j.Name)
	j.add(Critical, WorkerBlocked, "the database has lost acknowledged messages, and reading them again requires confirmation", advice)
	return true
}
