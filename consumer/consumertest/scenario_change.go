package consumertest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/sandbox"
	"github.com/ackafter/ackafter/internal/sandbox/checks"
	"github.com/ackafter/ackafter/internal/sandbox/provider"
)

// changeFaults returns the faults that change a message's content.
func changeFaults() []fault {
	return []fault{{
		name:         "changed_after_rollback",
		description:  "The first message was rolled back after its handler had run. It then returned with the body Case.Changed.",
		rule:         checks.RuleStep,
		run:          changedAfterRollback,
		needsChanged: true,
	}}
}

func changedAfterRollback(sc *scenario) {
	original := sc.fixture.Messages[0]
	changed := *original
	changed.Body = sc.fixture.Changed
	needed := sc.stableCalls(&changed)

	r := sc.fixture.newRun(sc.t)
	r.rollBack(original)
	earlier := r.calls()
	r.process(workerOptions{single: true, source: newSource(&changed)})
	if len(r.outcome().setAside) > 0 {
		return // for example with steps.ErrMismatch
	}
	made := r.calls()
	missing := slices.DeleteFunc(needed, func(call string) bool { return slices.Contains(made, call) })
	if len(missing) > 0 {
		sc.report("It was committed with the result of this call:\n\n"+indent(strings.Join(earlier, "\n"))+
			"\n\nBy itself, it makes this call instead:\n\n"+indent(strings.Join(missing, "\n")),
			"Pass the values that the call depends on to steps.Do with steps.Input, and return its ErrMismatch unchanged.")
	}
}

// calls describes the run's requests that have an effect. It omits a PUT or DELETE outside of steps, which every
// attempt sends again, and may send with other content.
func (r *run) calls() []string {
	return provider.Contents(r.Provider.Log().Calls.Where(func(c provider.Call) bool { return c.Adds() || (c.Acts && c.InStep()) }))
}

// stableCalls returns the calls that m makes in both of two runs. Others vary for reasons such as the time.
func (sc *scenario) stableCalls(m *consumer.Message) []string {
	calls := func() []string {
		r := sc.fixture.newRun(sc.t)
		r.process(workerOptions{single: true, source: newSource(m)})
		return r.calls()
	}
	first := calls()
	if len(first) == 0 {
		sc.t.Fatal("consumertest: Case.Changed: with this body, the handler changes nothing through Env.HTTP in a step, and sends no POST or PATCH")
	}
	second := calls()
	return slices.DeleteFunc(first, func(call string) bool { return !slices.Contains(second, call) })
}

// rollBack handles m, and stops the worker before it commits.
func (r *run) rollBack(m *consumer.Message) {
	pause := sandbox.NewPause()
	w := r.start(workerOptions{
		single: true,
		source: newSource(m),
		config: func(c *consumer.Config[pgx.Tx]) { c.DrainTimeout = sandbox.PollInterval },
		hooks: hooks{handled: func(ctx context.Context, _ *invocation, _ pgx.Tx, _ error) error {
			pause.Hold(ctx.Done())
			return cmp.Or(ctx.Err(), errFault)
		}},
	})
	pause.Await(w.settled)
	w.stop()
}
