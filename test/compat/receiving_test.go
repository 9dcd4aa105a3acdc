package compat

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// A service whose verifier sets no ID misses the upgrade step, rolls back, and then takes the step.
func TestWebhooksWithoutIDsSurviveAnUpgradeAndARollback(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	db.MustExec(t, "create table %s.effects (body text)")
	previousRelease, thisRelease := subprocess.Build(t, unpack(t, previous), "./testdata/hooks"), subprocess.Build(t, ".", "./testdata/hooks")
	run := func(program, verifier string) *subprocess.Process {
		cmd := exec.Command(program, db.Schema, verifier)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t))
		p := subprocess.Start(t, cmd)
		p.AwaitOutput("app started")
		return p
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	send := func(to *subprocess.Process, from, until int) {
		address := regexp.MustCompile(`address (\S+)`).FindStringSubmatch(to.Output())[1]
		for n := from; n < until; n++ {
			response, err := client.Post("http://"+address, "text/plain", strings.NewReader(fmt.Sprint("event ", n)))
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Equal(t, http.StatusOK, response.StatusCode)
		}
	}
	awaitEmpty := func(table string) {
		poll.Equal(t, table, 0, func() int { return db.Int(t, "select count(*) from %s."+table) })
	}

	// Each range of events overlaps the one before, so that both releases get copies of one event.
	old := run(previousRelease, "nothing")
	send(old, 0, 20)
	awaitEmpty("webhook_deliveries")
	current := run(thisRelease, "nothing")
	send(current, 10, 30)
	send(old, 25, 40)
	old.Stop()
	send(current, 35, 50)
	awaitEmpty("webhook_deliveries")
	require.Equal(t, 35, db.Int(t, "select count(*) from %s.failed_messages where reason = 'unidentified'"))

	old = run(previousRelease, "nothing")
	send(current, 45, 65)
	current.Stop()
	send(old, 60, 70)
	awaitEmpty("webhook_deliveries")

	current = run(thisRelease, "content")
	old.Stop()
	send(current, 65, 80)
	db.MustExec(t, "update %s.failed_messages set next_attempt_at = now()")
	awaitEmpty("webhook_deliveries")
	awaitEmpty("failed_messages")
	require.Equal(t, 80, db.Int(t, "select count(*) from %s.effects"))
	require.Equal(t, 80, db.Int(t, "select count(distinct body) from %s.effects"))
}
