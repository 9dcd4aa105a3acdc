package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/steps"
)

func TestSagaUnderFaults(t *testing.T) {
	t.Parallel()
	consumertest.Run(t, consumertest.Case{
		DatabaseURL: pgtest.URL(t),
		Timeout:     2 * time.Minute, // for a busy machine
		Setup: `
			create table orders (id text primary key, status text not null);
			insert into orders values ('ordinary', 'open'), ('undeliverable', 'open')`,
		Worker: func(e consumertest.Env) consumer.Config[pgx.Tx] {
			store, err := steps.New(e.Pool, steps.Config{})
			require.NoError(t, err)
			w := &worker{steps: store, client: e.HTTP, provider: "http://127.0.0.1"}
			return consumer.Config[pgx.Tx]{Handler: consumer.JSON(w.handle)}
		},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			action := strings.TrimPrefix(r.URL.Path, "/")
			switch {
			case r.Method == http.MethodGet:
				fmt.Fprint(w, "paid")
			case action == "ship" && r.FormValue("order") == "undeliverable": // the earlier steps are compensated
				w.WriteHeader(http.StatusUnprocessableEntity)
				fmt.Fprintf(w, `{"type": %q}`, problemDeclined)
			default:
				fmt.Fprint(w, action, "-", r.FormValue("order"))
			}
		}),
		Messages: consumertest.JSON(submission{"ordinary"}, submission{"undeliverable"}),
		Strict:   true,
	})
}
