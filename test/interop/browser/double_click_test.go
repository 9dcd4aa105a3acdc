package browser

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-rod/rod/lib/proto"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// setAsidePayments stores the payments pay-1 to pay-n, which succeed in a retry.
func (b *tab) setAsidePayments(n int) {
	for i := range n {
		m := operatortest.Payment(fmt.Sprint("pay-", i+1), operatortest.Repaired)
		m.Key = nil
		b.SetAside("billing", m, consumer.ReasonFailed, "timeout")
	}
}

// A slowLink withholds the responses to POST requests, after their changes were made.
type slowLink struct {
	posts    atomic.Int32
	released atomic.Pointer[chan struct{}]
}

func (l *slowLink) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		if r.Method != http.MethodPost {
			return
		}
		l.posts.Add(1)
		select {
		case <-*l.released.Load():
		case <-r.Context().Done():
		}
	})
}

// withoutScript makes the browser miss the script that ignores a second click.
func withoutScript(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "submit.js") {
			http.NotFound(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// doubleClick clicks a button again after the first click's change, and before its response. It then waits for the next page.
func (l *slowLink) doubleClick(b *tab, text string, wantPosts int32) {
	released := make(chan struct{})
	l.released.Store(&released)
	l.posts.Store(0)
	loaded := b.WaitEvent(&proto.PageLoadEventFired{})
	// The browser accepts no command during a navigation, so the page clicks by itself, and reports the second click.
	b.MustElementR("button", text).MustEval(`function () {
		this.click();
		setTimeout(() => { this.click(); fetch("style.css?clicked", {method: "POST"}); }, 300);
	}`)
	poll.Until(b.t, "both clicks", func() bool { return l.posts.Load() == wantPosts+1 })
	close(released)
	loaded()
}

func doubleClicks(t *testing.T, b *tab, link *slowLink, wantPosts int32) {
	actions := func(kind string) int {
		return b.Int(t, "select count(*) from %s.operator_actions where action = $1", kind)
	}
	b.setAsidePayments(4)
	b.StartWorker()

	b.open(b.home + "/find?id=pay-1")
	b.edit(`{"cents": 7, "currency": "EUR"}`)
	link.doubleClick(b, "Save and retry", wantPosts)
	b.MustElementR("#outcome", "Processed")
	require.Equal(t, 1, actions("edit"))
	b.RequireBooked(1)

	b.open(b.home + "/find?id=pay-2")
	b.MustElement("#discard summary").MustClick()
	b.MustElement("#discard [name=note]").MustInput("a test")
	link.doubleClick(b, "Discard the message", wantPosts)
	b.requireText("#state", "discarded")

	b.open(b.home + "/discard-all")
	b.MustElement("[name=note]").MustInput("tests")
	link.doubleClick(b, "Discard 2", wantPosts)
	b.requireText("[role=status]", "Discarded: 2")
	require.Equal(t, 3, b.Int(t, "select count(*) from %s.discarded_messages"))

	b.open(b.home + "/pause?subscriber=billing")
	b.MustElement("[name=reason]").MustInput("maintenance")
	link.doubleClick(b, "Pause now", wantPosts)
	b.requireText(".pause", "maintenance")
	require.Equal(t, 1, actions("pause"))
}
