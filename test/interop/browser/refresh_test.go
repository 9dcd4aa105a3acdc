package browser

import (
	"net"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

const subscribers = `insert into %s.workers (subscriber_id, id, kind, host, pid, version, state, seen_at, report)
select 'service-' || chr(96 + i), 'a', 'runner', 'pod-' || i, 7, '', 'running', now() + interval '1 h',
	json_build_object('state', 'running', 'rate', 7 * i, 'delay_seconds', i / 5, 'lag', json_build_object('messages', 3 * i))::jsonb
from generate_series(1, 14) i`

func restart(t *testing.T, b *tab) {
	b.MustExec(t, subscribers)
	b.open(b.home + "/overview")
	b.requireText("#headline", "Nothing needs attention")
	button := b.MustElement(`a[href="pause?subscriber=service-n"]`).MustFocus()
	position := func() float64 { return button.MustEval("() => this.getBoundingClientRect().top").Num() }
	before := position()
	require.Positive(t, b.MustEval("() => scrollY").Num())

	b.server.Close()
	b.MustElement("#outdated:not([hidden])")
	require.Contains(t, b.title(), "Not updated")
	b.screenshotOfWindow("outdated")
	b.Fill("billing", 3, "declined") // adds a finding and a row above the button
	again := httptest.NewUnstartedServer(b.server.Config.Handler)
	require.NoError(t, again.Listener.Close())
	var err error
	again.Listener, err = net.Listen("tcp", b.server.Listener.Addr().String())
	require.NoError(t, err)
	again.Start()
	defer again.Close()

	b.MustElementR("#headline", "1 problem needs attention")
	b.MustElement("#outdated[hidden]")
	require.True(t, button.MustEval("() => document.activeElement === this").Bool())
	require.InDelta(t, before, position(), 2)
	b.screenshotOfWindow("recovered")
}

func typing(t *testing.T, b *tab) {
	b.open(b.home + "/")
	b.requireText("#headline", "Nothing needs attention")
	require.Equal(t, "OK · Failed messages · ackafter", b.title())
	input := b.MustElement("[name=error]").MustInput("decl")
	b.Fill("billing", 3, "declined")
	b.MustElementR("#findings", "3 messages require action")
	b.requireText("#headline.warning", "Warning: 1 problem")
	require.Equal(t, "Warning · Failed messages · ackafter", b.title())
	require.True(t, input.MustEval(`() => document.activeElement === this && this.value === "decl"`).Bool())
	b.screenshot("first-page", "light")
}
