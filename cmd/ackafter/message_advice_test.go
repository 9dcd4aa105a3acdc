package main

import (
	"testing"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

func TestMessageTellsAnOutageFromAPostponement(t *testing.T) {
	s := newShell(t, pgtest.New)
	s.SetAside("billing", operatortest.Payment("postponed", "{}"), consumer.ReasonWaiting, "no order yet")
	s.SetAside("billing", operatortest.Payment("outage", "{}"), consumer.ReasonWaiting, inboxlink.Dependency.Mark("the bank is unreachable"))
	s.MustExec(t, "update %s.failed_messages set next_attempt_at = now() + interval '1 hour'")
	s.requireOutput(0, "message postponed", "No action is needed")
	s.requireOutput(0, "message outage", "waits for a dependency, retry in")
	s.requireOutput(0, "message outage", "Restore that dependency")
}
