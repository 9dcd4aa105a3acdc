package simulation

import (
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
)

// A level is that of the most serious finding of `ackafter status`. Notes count as levelOK.
type level string

const (
	levelOK       level = "ok"
	levelWarning  level = "warning"
	levelCritical level = "critical"
)

func (l level) rank() int { return slices.Index([]level{levelOK, levelWarning, levelCritical}, l) }

// An alert is what status has shown while a fault lasted.
type alert struct {
	highest level
	after   time.Duration // from the beginning of the fault until highest was reached
	changes int           // of the level
	last    level

	relapsed bool // the level has fallen below highest; it is not among the accepted figures
}

func (a *alert) add(l level, elapsed time.Duration) {
	if l != a.last {
		a.changes++
	}
	a.last = l
	switch {
	case l.rank() > a.highest.rank():
		a.highest = l
		a.after = elapsed
		a.relapsed = false
	case l.rank() < a.highest.rank():
		a.relapsed = true
	}
}

// lookInterval returns the time until the next reading. Each costs as much as several dozen messages, so
// they are frequent only at first.
func lookInterval(elapsed time.Duration) time.Duration {
	return max(5*time.Second, (elapsed / 20).Truncate(time.Second))
}

// watchStatus reads the status from the first failure until the fault ends. The returned function waits for that.
func (tr *trial) watchStatus() (result func() alert) {
	a := alert{highest: levelOK, last: levelOK}
	var watching sync.WaitGroup
	watching.Go(func() {
		for elapsed := lookInterval(0); tr.slowBegins.Add(elapsed).Before(tr.faultEnds); elapsed += lookInterval(elapsed) {
			time.Sleep(time.Until(tr.slowBegins.Add(elapsed)))
			l, err := readLevel(tr.t.Context(), tr.operator, tr.schema)
			if !assert.NoError(tr.t, err) {
				return
			}
			if l != a.last {
				tr.t.Logf("after %v: %s", elapsed, l)
			}
			a.add(l, elapsed)
		}
	})
	return func() alert {
		watching.Wait()
		return a
	}
}

// onCallIncidents are about the alert, not about retries.
func onCallIncidents() []incident {
	return []incident{
		{
			// A deployment fails every message. Five are set aside, and all others pile up behind them.
			name:        "blocked-keys",
			short:       true,
			workers:     4,
			interval:    time.Second,
			key:         tenantKeys(1, 5),
			work:        200 * time.Millisecond,
			affects:     oneIn(1),
			err:         errProvider,
			lasts:       5 * time.Minute,
			pagesWithin: time.Minute,
		},
		{
			// The provider of a service with one message a minute is unavailable.
			name:        "quiet-outage",
			workers:     1,
			interval:    time.Minute,
			work:        time.Second,
			affects:     oneIn(1),
			err:         errProviderOutage,
			lasts:       8 * time.Minute,
			pagesWithin: 90 * time.Second,
		},
		{
			// Some calls fail once, a few messages need a delayed retry, some arrive early, and there is a deployment.
			name:       "ordinary-day",
			workers:    4,
			restarts:   true,
			interval:   3 * time.Second,
			key:        tenantKeys(1, 50),
			work:       200 * time.Millisecond,
			early:      func(n int) bool { return n%50 == 7 },
			affects:    oneIn(10),
			fails:      func(n, call int) bool { return call == 0 || (n%100 == 0 && call < 3) },
			err:        errProvider,
			lasts:      20 * time.Minute,
			neverPages: true,
		},
	}
}
