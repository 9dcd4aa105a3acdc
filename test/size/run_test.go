package size

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/internal/workers/workertable"
	"github.com/ackafter/ackafter/migrations"
	"github.com/ackafter/ackafter/steps"
	"github.com/ackafter/ackafter/ui"
)

// task is work whose reads are counted.
type task struct {
	name string
	// want is a regular expression that shows that the task has found its data. It applies to the output without its
	// commas, and {n} stands for the size.
	want string
	run  func(*testing.T, *database) (output string)
}

func command(args, want string) task {
	return task{"ackafter " + args, want, func(t *testing.T, db *database) string {
		const exitFindings = 3
		cmd := exec.CommandContext(t.Context(), db.cli, strings.Fields(args)...)
		cmd.Env = []string{"DATABASE_URL=" + db.url} // and no broker for check
		cmd.Stdin = strings.NewReader(`{"edited": true}`)
		output, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != exitFindings {
			require.NoError(t, err, "%s", output)
		}
		return string(output)
	}}
}

func get(target, want string) task { return request(http.MethodGet, target, "", want) }

func post(target, form, want string) task { return request(http.MethodPost, target, form, want) }

// request returns a task whose output is a page, or the target of a redirect.
func request(method, target, form, want string) task {
	return task{method + " " + target, want, func(t *testing.T, db *database) string {
		handler, err := ui.New(db.pool, ui.Config{Actor: func(*http.Request) string { return "on-call" }, Timeout: time.Hour})
		require.NoError(t, err)
		r := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader(form))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		require.Less(t, w.Code, http.StatusBadRequest, "%s", w.Body)
		return w.Header().Get("Location") + w.Body.String()
	}}
}

// endPause submits the form that resumes the subscriber billing.
func endPause(t *testing.T, db *database) string {
	form := get("/resume?subscriber=billing", "").run(t, db)
	revision := regexp.MustCompile(`name="revision" value="(\w+)"`).FindStringSubmatch(form)
	require.NotNil(t, revision)
	return post("/resume?subscriber=billing", "revision="+revision[1], "").run(t, db)
}

func gauge(name, sql string) task {
	return task{"gauge " + name, "SELECT [1-9]", func(t *testing.T, db *database) string {
		tag, err := db.pool.Exec(t.Context(), pgtext.InSchema("ackafter", sql))
		require.NoError(t, err)
		return tag.String()
	}}
}

func findOrphans(t *testing.T, db *database) string {
	store, err := steps.New(db.pool, steps.Config{})
	require.NoError(t, err)
	defer store.Close()
	found := 0
	require.NoError(t, store.UndoOrphans(t.Context(), time.Hour, func(context.Context, steps.Orphan) error {
		found++
		return nil
	}))
	return fmt.Sprint(found, " orphans")
}

func expireWorkers(t *testing.T, db *database) string {
	beat := heartbeat.Beat{Identity: heartbeat.Identity{Subscriber: "billing"}, SkipReport: true, Expire: true}
	_, err := workertable.New(db.pool, migrations.DefaultSchema).Exchange(t.Context(), beat)
	require.NoError(t, err)
	var left int
	require.NoError(t, db.pool.QueryRow(t.Context(), "select count(*) from ackafter.workers where subscriber_id = 'billing'").Scan(&left))
	return fmt.Sprint(left, " left")
}
