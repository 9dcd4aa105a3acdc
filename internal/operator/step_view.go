package operator

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/handlertx/commandlink"
	"github.com/ackafter/ackafter/internal/tables/steprow"
	"github.com/ackafter/ackafter/steps"
)

// These states are shown in place of done and refused.
const (
	StatePrepared = "prepared"
	StateNoCall   = "needed no call"
	StateGivenUp  = "given up"
)

// StepView is how the tools show a step. Its text is not escaped.
type StepView struct {
	State string
	// Value is the call's result, or the prepared value. Error is the first line of the call's error.
	Value, Error string
	// Key names the idempotency key. It is empty for a step that makes no call.
	Key string
}

// ViewOf describes s.
func ViewOf(s failures.Step) StepView {
	if s.Name == steprow.PrepareStep {
		return viewOfPrepared(s)
	}
	v := StepView{State: s.State, Value: string(s.Result), Error: s.Error, Key: "call key " + s.CallKey}
	if s.State == "refused" {
		var hasGivenUp bool
		v.Error, hasGivenUp = refusalOf(s.Error)
		if hasGivenUp {
			v.State = StateGivenUp
		}
	}
	return v
}

// refusalOf returns the provider's reason, or the last error of a call that has given up.
func refusalOf(stored string) (reason string, hasGivenUp bool) {
	text, mayHaveEffect := strings.CutSuffix(stored, steprow.MayHaveEffectNote)
	reason, _, _ = strings.Cut(strings.TrimPrefix(text, steps.ErrRefused.Error()+": "), "\n")
	reason, hasGivenUp = strings.CutPrefix(reason, commandlink.ErrGivenUp.Error()+": ")
	if mayHaveEffect {
		reason += steprow.MayHaveEffectNote
	}
	return reason, hasGivenUp
}

func viewOfPrepared(s failures.Step) StepView {
	if s.State != "done" {
		return StepView{State: s.State}
	}
	var prepared steprow.Prepared[json.RawMessage]
	if json.Unmarshal(s.Result, &prepared) != nil { // only its beginning was read
		prepared.Call = !bytes.HasPrefix(s.Result, []byte(`{"call":false`))
		_, prepared.Value, _ = bytes.Cut(s.Result, []byte(`"value":`))
	}
	v := StepView{State: StateNoCall, Value: cmp.Or(string(prepared.Value), string(s.Result))}
	if prepared.Call {
		v.State = StatePrepared
	}
	return v
}
