package compat

import (
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// uiReplica is a process that serves the web UI.
type uiReplica struct {
	t    *testing.T
	home string
}

func startUI(t *testing.T, cli string, db *pgtest.DB) uiReplica {
	cmd := exec.Command(cli, "ui", "--json", "--listen", "127.0.0.1:0", "--schema", db.Schema)
	cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t), "ACKAFTER_UI_PASSWORD=right")
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
	})
	var printed struct{ URL string }
	require.NoError(t, json.NewDecoder(output).Decode(&printed))
	return uiReplica{t, printed.URL}
}

func (u uiReplica) request(method, address string, form url.Values) (status int, page string) {
	r, err := http.NewRequestWithContext(u.t.Context(), method, u.home+address, strings.NewReader(form.Encode()))
	require.NoError(u.t, err)
	r.SetBasicAuth("on-call", "right")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	require.NoError(u.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(u.t, err)
	return response.StatusCode, string(body)
}

var (
	postForm    = regexp.MustCompile(`(?s)<form [^>]*method="post" action="([^"]*)">(.*?)</form>`)
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)
)

// form returns the action and the hidden fields of the first form of a page that changes something.
func (u uiReplica) form(address string) (action string, fields url.Values) {
	_, page := u.request(http.MethodGet, address, nil)
	form := postForm.FindStringSubmatch(page)
	require.NotNil(u.t, form, page)
	fields = url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(form[2], -1) {
		fields.Add(field[1], html.UnescapeString(field[2]))
	}
	return html.UnescapeString(form[1]), fields
}

// During a deployment, a form can be submitted to a replica of the other release.
func TestFormOfTheOtherReleaseChangesNothingElse(t *testing.T) {
	t.Parallel()
	old := buildPrevious(t, "./cmd/ackafter")
	current := subprocess.Build(t, root, "./cmd/ackafter")
	for name, clis := range map[string][2]string{"forward": {old, current}, "back": {current, old}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := operatortest.New(t, pgtest.New(t))
			for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
				f.SetAside("billing", &consumer.Message{ID: id, Body: []byte("{}")}, consumer.ReasonFailed, "no account "+id)
			}
			f.MustExec(t, `insert into %s.outbox_scheduled (not_before, shard, id, aggregatetype, aggregateid, type)
select '2100-01-01Z', 0, id, 't', '', '' from unnest('{x,y}'::text[]) id`)
			rendering, receiving := startUI(t, clis[0], f.DB), startUI(t, clis[1], f.DB)
			submit := func(address string, typed url.Values, meanwhile ...string) int {
				action, fields := rendering.form(address)
				for name, values := range typed {
					fields[name] = values
				}
				for _, sql := range meanwhile {
					f.MustExec(t, sql)
				}
				status, _ := receiving.request(http.MethodPost, action, fields)
				return status
			}
			requireRows := func(want, sql string) {
				t.Helper()
				var got string
				require.NoError(t, f.QueryRow(t.Context(), f.SQL("select coalesce(string_agg(v, ' ' order by v), '') from ("+sql+") rows (v)")).Scan(&got))
				require.Equal(t, want, got)
			}
			const (
				discarded = "select message_id from %s.discarded_messages"
				due       = "select message_id from %s.failed_messages where next_attempt_at is not null"
				pauses    = "select topic || '=' || reason from %s.pauses"
			)
			note := url.Values{"note": {"why"}}

			submit("discard-all?selected=true&row=billing/a&row=billing/b", note)
			requireRows("a b", discarded)
			submit("restore-all?selected=true&row=billing/a", nil)
			requireRows("b", discarded)
			submit("retry-selected?selected=true&row=billing/c", nil)
			requireRows("c", due)
			submit("retry-all?error=account+d", nil)
			requireRows("c d", due)
			submit("message?subscriber=billing&id=e", url.Values{"action": {"retry"}})
			requireRows("c d e", due)
			submit("cancel?id=x", note)
			requireRows("y", "select id from %s.outbox_scheduled")

			status := submit("pause?subscriber=billing", url.Values{"reason": {"mine"}},
				"insert into %s.pauses (subscriber_id, topic, reason, actor) values ('billing', '', 'newer', 'x'), ('billing', 't', 'other', 'x')")
			require.GreaterOrEqual(t, status, http.StatusBadRequest)
			status = submit("resume?subscriber=billing&topic=t", nil, "update %s.pauses set reason = 'replaced' where topic = 't'")
			require.GreaterOrEqual(t, status, http.StatusBadRequest)
			requireRows("=newer t=replaced", pauses)
		})
	}
}
