//go:build unix

package docs

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/exampletest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/poll"
)

// paymentFiles has the program and the test of docs/payments.md.
const paymentFiles = "test/docs/testdata/payment"

func TestPaymentTestPassesAsPasted(t *testing.T) {
	t.Parallel()
	require.Equal(t, page(t, paymentFiles+"/main.go"), firstProgram(t, "docs/payments.md"))
	require.Equal(t, page(t, paymentFiles+"/main_test.go"), blocksOf(t, "docs/payments.md", "Testing the handler", "go")[0])
	shell{t, root}.compile("go test -count=1 -vet=off ./"+paymentFiles, "DATABASE_URL="+exampletest.Database(t, pgtest.URL(t)))
}

func TestPaymentProgramChargesOnceAfterADeclineAndADoubleClick(t *testing.T) {
	t.Parallel()
	database := exampletest.Database(t, pgtest.URL(t))
	db := pgtest.DB{Pool: pgtest.Pool(t, database)}
	defer db.Close()
	var calls atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		fmt.Fprintf(w, `{"id": "ch-1", "status": %q}`, r.FormValue("card"))
	}))
	defer provider.Close()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address := free.Addr().String()
	sh := shell{t, root}
	program := sh.build(strings.Replace(firstProgram(t, "docs/payments.md"), "localhost:8080", address, 1))
	require.NoError(t, free.Close())
	shop := sh.run(`exec "$PROGRAM"`, "PROGRAM="+program, "DATABASE_URL="+database, "PROVIDER_URL="+provider.URL)
	shop.AwaitOutput("app started")
	pay := func(key, card string) int {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/orders/o-1/pay?card="+card, nil)
		require.NoError(t, err)
		request.Header = http.Header{"Idempotency-Key": {key}, "X-Customer": {"ann"}}
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		return response.StatusCode
	}
	is := func(status string) func() bool {
		return func() bool { return db.Int(t, "select count(*) from public.orders where status = $1", status) == 1 }
	}

	require.Equal(t, http.StatusOK, pay("1", "declined"))
	poll.Equal(t, "the declined orders", 1, func() int { return db.Int(t, "select count(*) from public.orders where declined_request = '1'") })
	require.Equal(t, http.StatusOK, pay("2", "succeeded"))
	require.Equal(t, http.StatusOK, pay("2", "succeeded"), "a retry")
	require.Equal(t, http.StatusOK, pay("3", "succeeded"), "a second click")
	poll.Equal(t, "the handled commands", 3, func() int { return db.Int(t, "select count(*) from ackafter.processed_messages") })
	shop.interruptOnce(is("paid"))
	shop.wait()
	require.EqualValues(t, 2, calls.Load())
}
