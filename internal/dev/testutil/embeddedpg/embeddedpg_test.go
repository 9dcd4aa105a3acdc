//go:build linux

package embeddedpg

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
)

func TestTemporaryServerRunsUntilStopped(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server; -short leaves those out")
	}
	ctx, cancel := context.WithCancel(t.Context())
	url, stop, err := Start(ctx)
	cancel() // it limits the start only
	require.NoError(t, err)
	defer stop()

	require.True(t, responds(t.Context(), url))
	stop()
	require.False(t, responds(t.Context(), url))
}

func TestWithoutTheArchiveTheErrorNamesTheVariable(t *testing.T) {
	withMirror(t, http.NotFound)

	_, _, err := Start(t.Context())

	require.ErrorContains(t, err, ".jar answers 404 Not Found")
	require.ErrorContains(t, err, "Set DATABASE_URL")
}

func TestADownloadThatHangsCanBeInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	withMirror(t, func(_ http.ResponseWriter, r *http.Request) {
		interrupt()
		<-r.Context().Done()
	})

	_, _, err := Start(ctx)

	require.ErrorIs(t, err, context.Canceled)
}

func TestOutsideACloneNothingStarts(t *testing.T) {
	t.Chdir(t.TempDir())

	_, _, err := Start(t.Context())

	require.ErrorIs(t, err, ErrNoClone)
}

func responds(ctx context.Context, url string) bool {
	conn, err := pgconn.Connect(ctx, url)
	return err == nil && conn.Close(ctx) == nil
}

// withMirror directs the download to mirror, with an empty cache.
func withMirror(t *testing.T, mirror http.HandlerFunc) {
	t.Helper()
	server := httptest.NewServer(mirror)
	t.Cleanup(server.Close)
	cache, err := os.MkdirTemp("/tmp", "ackafter-cache-") // the server's user cannot enter t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(cache)) })
	require.NoError(t, os.Chmod(cache, 0o755))
	built, err := exec.Command("go", "env", "GOCACHE").Output()
	require.NoError(t, err)
	t.Setenv("GOCACHE", strings.TrimSpace(string(built)))
	t.Setenv("XDG_CACHE_HOME", cache)
	t.Setenv("MAVEN_REPOSITORY_URL", server.URL)
}
