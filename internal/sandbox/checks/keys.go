package checks

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/ackafter/ackafter/internal/sandbox"
	"github.com/ackafter/ackafter/internal/sandbox/provider"
	"github.com/ackafter/ackafter/internal/sandbox/tables"
)

// contextRemedy is for a request that is made in a step, but lacks its context.
const contextRemedy = "If your SDK takes no context, create its client in the step's function, with a transport that sets\n" +
	"that context: next.RoundTrip(r.WithContext(ctx))."

// subjectOf returns the subject of a warning about c.
func subjectOf(c provider.Call) string { return cmp.Or(c.Step.Name, c.Label()) }

// keyRemedy returns the remedy for a request without a proper key.
func keyRemedy(c provider.Call) string {
	if c.InStep() {
		return "Send the key that the step passes to your function, as Idempotency-Key or the service's equivalent."
	}
	return "Make the call in steps.Do or steps.Undo, with the context that your function gets, and send its key as\n" +
		"Idempotency-Key or the service's equivalent. To only notify a service, write an outbox event instead.\n" + contextRemedy
}

// readRemedy is for a POST that cannot be told from one with an effect.
func readRemedy(c provider.Call) string {
	return fmt.Sprintf("\nOnly if no request to this path changes anything, as with a login or a search, list %q in Case.Ignore.", c.Label())
}

// keyedCalls returns the requests that their provider deduplicates.
func keyedCalls(r sandbox.Record) provider.List[provider.Call] {
	return r.Calls.Where(func(c provider.Call) bool { return c.NeedsKey() && c.Key() != "" })
}

func (k *Checker) missingKey(r sandbox.Record) (found []Finding) {
	for _, c := range r.Calls {
		if c.NeedsKey() && c.Key() == "" && !slices.ContainsFunc(k.MessageIDs, c.Mentions) {
			found = append(found, Finding{
				Problem: fmt.Sprintf("%s calls a service without a key while handling %s, so a retry repeats the effect:", c.Step, c.Attempt.Work) +
					quote(c.Target()),
				Remedy: keyRemedy(c) + "\nIf the service has no keys, give the step the option steps.WithoutKeys." + readRemedy(c),
				Rule:   ruleCharge,
			})
		}
	}
	return found
}

// changingKey only warns in a request that also carries the step's key, whose scope may be a UUID of Case.Setup.
func (k *Checker) changingKey(first, second sandbox.Record) (found []Finding) {
	for _, c := range second.Calls.Where(provider.Call.NeedsKey) {
		key := c.Header.Get(provider.KeyHeader)
		if key == "" || first.Calls.Has(func(other provider.Call) bool { return other.Key() == key }) {
			continue
		}
		remedy := keyRemedy(c)
		if key == c.Step.Key {
			remedy = "The key is derived from the step's scope and name. Take both from the message or request, as Store.FromContext does."
		}
		found = append(found, Finding{
			Problem: fmt.Sprintf("%s calls a service with a key that changes between attempts, while handling %s:", c.Step, c.Attempt.Work) +
				quote(c.Target(), provider.KeyHeader+": "+key),
			Remedy:  remedy,
			Rule:    ruleCharge,
			Warning: unlessCertain(!k.testsRequest() || !c.Mentions(c.Step.Key), warnChangingKey.of(subjectOf(c))),
		})
	}
	return found
}

// keyWithoutKeys only warns, because Env.HTTP may have replaced a keyclient.Transport, and an SDK may generate a key
// that its provider honors.
func keyWithoutKeys(r sandbox.Record) (found []Finding) {
	for _, c := range r.Calls {
		header := resendHeader(c)
		canResend := c.Body == nil || c.Body == http.NoBody || c.GetBody != nil
		if c.Adds() && c.Step.WithoutKeys && header != "" && canResend {
			found = append(found, Finding{
				Problem: fmt.Sprintf("%s is WithoutKeys, but sends an Idempotency-Key header. After a lost connection, net/http\n"+
					"sends such a request again, and the provider acts twice.", c.Step),
				Remedy: "Remove the header, or use keyclient.Transport, in this test with Env.HTTP.Transport as its Base.\n" +
					"If the provider honors keys, send the step's key and remove WithoutKeys.",
				Rule:    ruleWithoutKeys,
				Warning: warnClientRetry.of(c.Step.Name),
			})
		}
	}
	return found
}

// resendHeader returns the value of a header that lets net/http send c again.
func resendHeader(c provider.Call) string {
	return cmp.Or(c.Header.Get(provider.KeyHeader), c.Header.Get("X-"+provider.KeyHeader))
}

// sharedKey only warns, because some providers keep the keys of each endpoint apart, and a key that names an order may be
// meant to merge its payments.
func (k *Checker) sharedKey(r sandbox.Record) (found []Finding) {
	describe := func(c provider.Call) string {
		return fmt.Sprintf("%s, by %s for %s", c.Target(), c.Step, c.Attempt.Work)
	}
	calls := keyedCalls(r)
	for _, c := range calls {
		first := calls.Where(func(other provider.Call) bool { return other.Key() == c.Key() && other.URL.Host == c.URL.Host })[0]
		if first.Step.Key != c.Step.Key || len(k.differences(first, c)) > 0 {
			found = append(found, Finding{
				Problem: fmt.Sprintf("two operations have the idempotency key %q:", c.Key()) + quote(describe(first), describe(c)),
				Remedy:  "The provider rejects the second, or replays its response to the first. Make each a step, and send the key that it gets.",
				Rule:    ruleCharge,
				Warning: warnSharedKey.of(subjectOf(c)),
			})
		}
	}
	return found
}

// differences returns the parameters in which a and b differ, except those in Case.Ignore.
func (k *Checker) differences(a, b provider.Call) []string {
	both := maps.Clone(a.Parameters)
	maps.Copy(both, b.Parameters)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(name string) bool {
		return a.Parameters[name] == b.Parameters[name] || k.ignores(warnChangingParameter.of(name))
	})
}

// retries compares each request with those that the next attempt at its work has sent instead.
func (k *Checker) retries(r sandbox.Record) (found []Finding) {
	calls := keyedCalls(r)
	for _, c := range calls {
		alike := calls.Where(func(other provider.Call) bool {
			return other.Attempt.Work == c.Attempt.Work && other.Step.Key == c.Step.Key && other.Site() == c.Site()
		})
		later := alike.Where(func(other provider.Call) bool { return other.Attempt.Number > c.Attempt.Number })
		next := later.Where(func(other provider.Call) bool { return other.Attempt == later[0].Attempt })
		sameKey := next.Where(func(retry provider.Call) bool { return retry.Key() == c.Key() })
		own := alike.Where(func(other provider.Call) bool { return other.Attempt == c.Attempt })
		newKey := next.Where(func(retry provider.Call) bool {
			return !own.Has(func(old provider.Call) bool { return old.Key() == retry.Key() })
		})
		switch {
		case sameKey.Has(func(retry provider.Call) bool { return len(k.differences(c, retry)) == 0 }):
		case len(sameKey) == 1 && len(own) == 1 && c.URL.Path != sameKey[0].URL.Path:
			found = append(found, k.changedPath(c, sameKey[0]))
		case len(sameKey) > 0:
			for _, name := range k.differences(c, sameKey[0]) {
				f := changedParameter(c, name, sameKey[0].Parameters[name])
				f.Fails = c.InStep()
				found = append(found, f)
			}
		case later.Has(func(retry provider.Call) bool { return retry.Key() == c.Key() }): // its requests have no fixed order
		case len(newKey) > 0:
			found = append(found, changedKey(c, newKey[0]))
		}
	}
	return found
}

// changedKey only warns if the provider may deduplicate by the step's key instead, or has not acted on c.
func changedKey(c, retry provider.Call) Finding {
	harmless := retry.Mentions(retry.Step.Key) || (c.Failed() && !c.Failure.MayHaveActed())
	return Finding{
		Problem: fmt.Sprintf("%s repeats its call with another idempotency key, so the provider can act twice:", c.Step) +
			quote(c.Target(), "first try: "+c.Key(), "retry:     "+retry.Key()),
		Remedy:  keyRemedy(c),
		Rule:    ruleTimeout,
		Warning: unlessCertain(!harmless, warnChangingKey.of(subjectOf(c))),
	}
}

// changedParameter can be ignored, because some providers expect a new timestamp or signature in each try.
func changedParameter(c provider.Call, name, inRetry string) Finding {
	return Finding{
		Problem: fmt.Sprintf("%s repeats its idempotency key with other parameters. In %s, %q changes:", c.Step, c.Label(), name) +
			quote("first try: "+tables.Show(c.Parameters[name]), "retry:     "+tables.Show(inRetry)),
		Remedy: "A provider such as Stripe rejects that, so one lost response blocks the work. Another replays its first\n" +
			"response, and the retry commits with a value that was never sent. Take each parameter from the message or request,\n" +
			"and not from the clock, a serial number or a random value. Draw a random value in a step of its own, which stores it.",
		Rule:    ruleTimeout,
		Warning: warnChangingParameter.of(name),
	}
}

// changedPath is certain for a message whose key is in the header, because providers can scope those keys by path.
func (k *Checker) changedPath(c, retry provider.Call) Finding {
	f := changedParameter(c, "path", retry.URL.Path)
	f.Fails = c.InStep()
	f.Warning = unlessCertain(!k.testsRequest() && c.Header.Get(provider.KeyHeader) != "", f.Warning)
	return f
}

// dateInParameter reports today's date, which no retry within the test can change.
func (k *Checker) dateInParameter(first, second sandbox.Record) (found []Finding) {
	for _, c := range keyedCalls(first) {
		for name, value := range c.Parameters {
			constant := second.Calls.Has(func(again provider.Call) bool { return again.Parameters[name] == value })
			if constant && k.FromClock(value, first) && !k.Start.Supplies(value) {
				found = append(found, changedParameter(c, name, "another date, if it runs after midnight"))
			}
		}
	}
	return found
}
