package idempotencytest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/sandbox"
	"github.com/ackafter/ackafter/internal/sandbox/checks"
	"github.com/ackafter/ackafter/internal/sandbox/tables"
)

// lateGoroutine ignores the response, because waiting for the goroutines may exceed the handler's timeout.
func lateGoroutine(r *run) {
	server := r.newServer()
	server.watch = true
	r.send(server, r.fixture.Request())
	r.report(checks.LateStatements(server.observed().late, nil))
	r.requireNoStrayWrites()
}

var reading = regexp.MustCompile(`(?i)\bselect\b`)

// maxPauses limits the statements before which a second request is tried.
const maxPauses = 4

// pauses returns the numbers of statements after which another request could make a read stale.
func (fx *fixture) pauses() (after []int) {
	first := slices.IndexFunc(fx.statements, reading.MatchString)
	if first < 0 {
		return nil
	}
	for n := first + 1; n < len(fx.statements) && len(after) < maxPauses; n++ {
		after = append(after, n)
	}
	return append(after, len(fx.statements))
}

// twoRequestsAtOnce pauses a request, serves a copy with another key, and resumes the first. If both
// succeed, the result must equal that of one of the two serial orders.
func twoRequestsAtOnce(t *testing.T, fx *fixture, pauses []int) {
	inOrder := func() tables.Schema { return fx.newRun(t).serveInTurn(fx.Request(), withOtherKey(fx.Request())) }
	serial := inOrder()
	ignored := maps.Clone(fx.db.Ignored)
	for _, n := range pauses {
		result, succeeded := fx.newRun(t).interleave(n)
		if !succeeded {
			continue // a correct handler may reject the loser of a race
		}
		if fx.Strict && fx.db.Diff(serial, result, ignored) != "" {
			fx.rerunAndIgnoreVariations(t, serial, ignored)
		}
		diff := fx.db.Diff(serial, result, ignored)
		if diff == "" {
			continue
		}
		reversed := fx.newRun(t).serveInTurn(withOtherKey(fx.Request()), fx.Request())
		if fx.db.Diff(reversed, result, ignored) == "" {
			continue
		}
		if unstable := fx.db.Diff(serial, inOrder(), ignored); unstable != "" {
			t.Logf("races cannot be detected, because the result of two requests varies. List these columns in Case.Ignore:\n\n%s", unstable)
			return
		}
		t.Fatalf("The handler had sent this\n\n    %s\n\nwhen a copy of the request with another key was served. "+
			"The result differs from serving them one at a time (- missing, + extra):\n\n%s\n"+
			"The handler writes based on a stale read. Use a single statement, or lock the rows first with select … for update.%s",
			strings.Join(fx.statements[:n], "\n    "), diff, checks.RuleHandler.Link())
	}
}

// rerunAndIgnoreVariations repeats the run that gave serial, and adds the columns that differ harmlessly to ignored.
// The second request can write a time that a single one does not, such as completed_at.
func (fx *fixture) rerunAndIgnoreVariations(t *testing.T, serial tables.Schema, ignored tables.Ignored) {
	again := fx.runIn(fx.db.NewSecondRun(t, time.Now())).serveInTurn(fx.Request(), withOtherKey(fx.Request()))
	for _, d := range tables.Differences(serial, again, ignored) {
		ignored[d.Column.Name] = d.Harmless(fx.first.From, time.Now())
	}
}

func (r *run) serveInTurn(requests ...*http.Request) tables.Schema {
	defer r.close()
	for _, request := range requests {
		r.send(r.newServer(), request)
	}
	return r.snapshot()
}

// interleave serves the second request after n statements of the first, until it ends or waits for a lock.
func (r *run) interleave(n int) (result tables.Schema, succeeded bool) {
	defer r.close()
	first := r.newServer()
	first.pause = sandbox.NewPause()
	first.pauseAt = n
	a := httptest.NewRecorder()
	b := httptest.NewRecorder()
	finishedA, waitA := r.start(first, a, r.fixture.Request())
	first.pause.Await(finishedA)
	finishedB, waitB := r.start(r.newServer(), b, withOtherKey(r.fixture.Request()))
	r.AwaitBlocked(1, r.DB.Timeout/4, finishedB) // the second request may also wait for a mutex, so the wait is limited
	first.pause.Resume()
	waitA()
	waitB()
	return r.snapshot(), max(a.Code, b.Code) < http.StatusBadRequest
}
