package idempotencytest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/ackafter/ackafter/internal/postgres/sandbox"
)

// call is a POST or PATCH that does not carry the key of a step.
type call struct{ target, key string }

func ownKeyedCalls(p *sandbox.Provider) (calls []call) {
	for _, c := range p.Calls() {
		if c.NeedsKey() && !c.Mentions(c.Step.Key) {
			calls = append(calls, call{c.Method + " " + c.URL.Host, c.Header.Get(sandbox.KeyHeader)})
		}
	}
	return calls
}

// contents returns the URL and body of each call in a step, without the step's key.
func contents(p *sandbox.Provider) (sent []string) {
	for _, c := range p.Calls() {
		if c.InStep {
			sent = append(sent, strings.ReplaceAll(fmt.Sprintf("%s %s %s", c.Method, c.URL, c.Content), c.Step.Key, ""))
		}
	}
	return sent
}

// requireStableKeys compares the calls of two runs of the same request.
func (r *run) requireStableKeys(first *sandbox.Provider) {
	for _, c := range ownKeyedCalls(r.provider) {
		if c.key == "" || !slices.Contains(ownKeyedCalls(first), c) {
			r.t.Fatalf("the handler calls a service with no key, or with one that changes between attempts:\n\n    %s\n    Idempotency-Key: %s\n\n"+
				"A retry would repeat its effect. Make the call a step, and send the key that steps.Do passes to it.", c.target, c.key)
		}
	}
}

// providerResponseLost has no baseline to compare with, because the request may fail.
func providerResponseLost(r *run) {
	r.provider.LoseResponses = true
	r.send(r.newServer(), r.fixture.Request())
	report, err := r.provider.CheckLost(r.ctx, r.db)
	check(r.t, err)
	if report != "" {
		r.t.Fatal(report)
	}
}

// changedAfterRollback rolls a request back after its steps, and then sends one for which the provider
// would get other content. That request must not commit with the results of the first.
func changedAfterRollback(t *testing.T, fx *fixture) {
	alone := fx.newRun(t)
	alone.send(alone.newServer(), fx.changedRequest(t))
	alone.close()
	needed := contents(alone.provider)
	if len(needed) == 0 || slices.Equal(needed, contents(fx.provider)) {
		return
	}
	r := fx.newRun(t)
	server := r.newServer()
	r.sendAndRefuseCommit(server)
	earlier := contents(r.provider)
	if len(earlier) == 0 || r.count("select count(to_regclass($1))", r.db.StepsTable()) == 0 {
		return // the steps.Store was not made from Env.Pool
	}
	if r.count("select count(input_hash) from "+r.db.StepsTable()) > 0 {
		return // with Input, the handler decides which changes matter
	}
	w := r.send(server, fx.changedRequest(t))
	if w.Code >= http.StatusBadRequest && fx.Config.Key == nil {
		w = r.send(server, withOtherKey(fx.changedRequest(t)))
	}
	if w.Code < http.StatusBadRequest && len(contents(r.provider)) == len(earlier) {
		t.Fatalf("A request was rolled back after this call:\n\n    %.500s\n\nA different request then succeeded with its result, without calling:\n\n    %.500s\n\n"+
			"Pass the values that the call depends on to steps.Do with steps.Input.", strings.Join(earlier, "\n    "), strings.Join(needed, "\n    "))
	}
}
