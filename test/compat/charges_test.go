package compat

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
)

// bank charges once for each key. It withholds its first response for an order whose name ends in "in-flight".
type bank struct {
	mu   sync.Mutex
	keys map[string][]string // of the requests for each order
}

func (b *bank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	order, key := strings.TrimPrefix(r.URL.Path, "/"), r.Header.Get("Idempotency-Key")
	b.mu.Lock()
	b.keys[order] = append(b.keys[order], key)
	first := len(b.keys[order]) == 1
	b.mu.Unlock()
	switch {
	case first && strings.HasSuffix(order, "in-flight"):
		<-r.Context().Done()
	case strings.HasSuffix(order, "declined"):
		w.WriteHeader(http.StatusPaymentRequired)
	default:
		fmt.Fprintf(w, `{"ID": %q, "Cents": 250}`, key)
	}
}

func (b *bank) keysOf(order string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.keys[order]
}

// One release is killed with a call in flight, a stored result and a stored refusal. The other books them.
//
// Guarantee: D8.
func TestChargesSurviveAnUpgradeAndARollback(t *testing.T) {
	t.Parallel()
	db := pgtest.WithoutFeatures(t)
	db.MustExec(t, "create table %s.payments (order_id text, charge_id text, cents int)")
	old, current := buildPrevious(t, "./testdata/charges"), subprocess.Build(t, ".", "./testdata/charges")
	b := &bank{keys: map[string][]string{}}
	provider := httptest.NewServer(b)
	t.Cleanup(provider.Close)

	deploy := func(name, from, to string) {
		inFlight, stored, declined := name+"-in-flight", name+"-stored", name+"-declined"
		cmd := exec.CommandContext(t.Context(), from, db.Schema, provider.URL, "hang", inFlight, stored, declined)
		cmd.Env = append(os.Environ(), "DATABASE_URL="+pgtest.URL(t))
		cmd.Stderr = t.Output()
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		lines := bufio.NewScanner(out)
		for range 2 {
			require.True(t, lines.Scan(), "a step has stored its outcome")
		}
		poll.Until(t, "the provider has charged", func() bool { return len(b.keysOf(inFlight)) > 0 })
		require.NoError(t, cmd.Process.Kill())
		require.Error(t, cmd.Wait())

		run(t, db, to, db.Schema, provider.URL, "finish", inFlight, stored, declined)
		run(t, db, from, db.Schema, provider.URL, "finish", inFlight, stored, declined)

		key := b.keysOf(inFlight)[0]
		require.Equal(t, []string{key, key}, b.keysOf(inFlight))
		require.Len(t, b.keysOf(stored), 1)
		require.Len(t, b.keysOf(declined), 1)
		const booked = "select count(*) from %s.payments where (order_id, charge_id, cents) = ($1, $2, $3)"
		require.Equal(t, 1, db.Int(t, booked, inFlight, key, 250))
		require.Equal(t, 1, db.Int(t, booked, stored, b.keysOf(stored)[0], 250))
		require.Equal(t, 1, db.Int(t, booked, declined, "", 0))
	}
	deploy("upgrade", old, current)
	deploy("rollback", current, old)
	require.Equal(t, 6, db.Int(t, "select count(*) from %s.payments"))
}
