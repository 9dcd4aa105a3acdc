//go:build unix

package browser

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/fleet"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/internal/dev/testutil/testmain"
)

type viewport struct {
	name, scheme  string
	width, height int
}

func TestBadDeployInChromium(t *testing.T) {
	testmain.SkipUnlessFull(t)
	pgtest.URL(t)
	browser := startBrowser(t)
	for _, v := range []viewport{{"phone", "dark", 390, 800}, {"desktop", "light", 1280, 720}} {
		t.Run(v.name, func(t *testing.T) {
			resolveBadDeploy(t, newTab(t, browser.MustPage().MustSetViewport(v.width, v.height, 1, false)), v)
		})
	}
}

// earlierActivity fills the charts with the healthy hour before the deployment. The rows must not stay: they are
// newer than they claim, so any open transaction on the server would seem to have held vacuum back for an hour, and
// workers would report less often.
const earlierActivity = `insert into %s.worker_activity (minute, subscriber_id, handled, failed, partition_lag_seconds, queue_lag, delay_seconds)
select date_trunc('minute', now()) - i * interval '1 min', 'shipping', 620 + 110 * sin(i / 7.0) + 40 * sin(i * 1.9), 0, 0,
	greatest(6 + 4 * sin(i * 1.3), 160 - 30 * abs(i - 35)), greatest(1.2 + sin(i * 1.3) / 5, 16 - 3 * abs(i - 35))
from generate_series(1, 60) i on conflict do nothing`

func resolveBadDeploy(t *testing.T, b *tab, v viewport) {
	service := fleet.New(t, b.DB)
	url := servers.RequireShared(t, "AMQP_URL")
	payments, orders := fleet.RabbitMQ(t, url, nil), fleet.RabbitMQ(t, url, nil)
	deploy := func(handler fleet.Handler) (processes []*fleet.Process) {
		for range 3 {
			processes = append(processes, service.Start(fleet.Spec{Subscriber: "billing", Queue: payments.Queue, Handler: handler}))
		}
		return processes
	}
	look := func(name string) {
		t.Helper()
		require.True(t, b.MustEval("() => document.documentElement.scrollWidth <= innerWidth").Bool(), "%s fits the width", name)
		b.screenshot(name+"-"+v.name, v.scheme)
	}

	broken := deploy(fleet.Fails)
	service.AwaitState("running", service.Start(fleet.Spec{Subscriber: "shipping", Queue: orders.Queue, Dispatch: true}))
	service.AwaitState("running", broken...)
	orders.Flow(10)
	payments.Send(90)
	service.Await(90, "select coalesce(sum(failed), 0) from %s.worker_activity")
	b.MustExec(t, earlierActivity)
	b.open(b.home + "/overview?refresh=off")
	b.requireText("#findings", "messages failed (100%)")
	b.requireText("#findings", "90 messages have failed")
	look("overview")
	b.MustExec(t, "delete from %s.worker_activity where minute < now() - interval '5 min'")

	b.follow("Pause…")
	b.MustElement("[name=reason]").MustInput("the new version rejects every payment")
	look("pause")
	b.follow("Pause now")
	service.AwaitState("paused", broken...)
	b.open(b.home + "/workers?refresh=off")
	b.requireText(".pause", "Workers that have obeyed: 3 of 3")
	look("workers")

	payments.Send(30)
	service.AwaitState("paused", deploy(fleet.Books)...)
	for _, p := range broken {
		p.Stop()
	}
	require.Zero(t, service.Booked("billing"), "the new version starts paused")
	require.Equal(t, 90, b.Int(t, "select count(*) from %s.failed_messages"))
	b.follow("Resume…")
	b.follow("Resume now")
	service.Await(30, "select count(*) from %s.ledger where subscriber = 'billing' and id >= 'pay-0090'")

	b.open(b.home + "/")
	look("failures")
	b.follow("Retry…")
	b.follow("Retry 90")
	b.requireText("[role=status]", "Queued for retry: 90")
	service.AwaitBooked("billing", 120)
	service.Await(0, "select count(*) from %s.failed_messages")
	b.open(b.home + "/overview")
	b.MustElementR("#headline", "Nothing needs attention") // after the workers' next report
	look("healthy")
}
