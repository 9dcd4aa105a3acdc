package steprow

import "fmt"

// StepID is the primary key of a step. Its JSON is that of `ackafter steps --json`.
type StepID struct {
	Scope   string `json:"scope"`
	ScopeID string `json:"id"`
	Name    string `json:"step"`
}

// ActionNote returns the note with which the history records an operator's change of a step. It is stored data: the
// history of a message finds the note by its beginning, which is the result for an empty outcome.
func ActionNote(id StepID, outcome string) string {
	return fmt.Sprintf("step %q of %q in scope %q: %s", id.Name, id.ScopeID, id.Scope, outcome)
}

// NoEffect is the outcome in the note of a step that was resolved without a result.
const NoEffect = "no effect"

// LifetimeAdvice is the first remedy for a message whose error has [LifetimeText].
const LifetimeAdvice = "If the provider keeps idempotency keys for more than an hour, as Stripe does for 24 hours, " +
	"first pass steps.KeyLifetime to the step, deploy, and retry."
