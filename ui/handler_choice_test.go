package ui_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// Guarantee: D9.
func TestMismatchStaysMarked(t *testing.T) {
	for name, earlierOfKey := range map[string]string{"after a failure": operatortest.Repaired, "behind a failed message": operatortest.Broken} {
		t.Run(name, func(t *testing.T) {
			s := openSite(t)
			deliver := s.StartWorker()
			deliver(operatortest.Payment("m1", operatortest.Repaired))
			deliver(operatortest.Payment("m2", earlierOfKey))
			deliver(operatortest.Payment("m1", `{"cents": 5, "currency": "EUR"}`))
			s.MustExec(t, "alter table %s.bookings add constraint closed check (cents > 5)")

			require.Contains(t, s.post(409, "retry-all?reason=mismatch", "", ""), "must be counted")
			s.post(303, find(s.get(200, "retry-all?reason=mismatch"), `method="post" action="([^"]*)"`), "", "")
			poll.Until(t, "the mismatch requires action again", func() bool {
				return s.Int(t, "select count(*) from %s.failed_messages where reason = 'mismatch' and next_attempt_at is null") == 1
			})

			s.MustExec(t, "alter table %s.bookings drop constraint closed")
			s.post(303, "discard-all?reason=permanent", "", "note=why")
			require.Contains(t, s.get(200, "retry-all"), "There is nothing to retry")
			require.Zero(t, s.Int(t, "select count(*) from %s.failed_messages where next_attempt_at is not null"))
			require.Zero(t, s.Int(t, "select count(*) from %s.bookings where cents = 5"))
		})
	}
}

func TestFormEndsOnlyThePauseThatItHasShown(t *testing.T) {
	s := openSite(t)
	s.fail("m1", "{}")
	resume := func(status int, form string) {
		body := strings.NewReader("revision=" + find(form, `name="revision" value="(\w+)"`))
		s.do(status, httptest.NewRequest(http.MethodPost, "/resume?subscriber=billing", body))
	}
	s.post(303, "pause?subscriber=billing", "", "reason=first")
	s.post(409, "pause?subscriber=billing", "", "reason=second")
	earlier := s.get(200, "resume?subscriber=billing")
	resume(303, earlier)
	s.post(303, "pause?subscriber=billing", "", "reason=first")
	resume(409, earlier)
	require.Equal(t, 1, s.Int(t, "select count(*) from %s.pauses where reason = 'first'"))
}
