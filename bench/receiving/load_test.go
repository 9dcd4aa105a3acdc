package receiving

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ackafter/ackafter/internal/dev/testutil/turns"
)

const rounds = 20

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// load is the HTTP traffic of one turn.
type load struct {
	clients, requests int
	body              string
	header            func(id string) http.Header
	// repeats makes every turn send the same IDs.
	repeats bool
}

// contender serves h on loopback. A turn fails unless each new ID adds one to the result of effects.
func (l load) contender(b *testing.B, name string, h http.Handler, effects func() int) turns.Contender {
	server := httptest.NewServer(h)
	b.Cleanup(server.Close)
	server.Client().Timeout = time.Minute
	server.Client().Transport.(*http.Transport).MaxIdleConnsPerHost = l.clients
	known := l.newIDs()
	l.send(b, server, known) // also opens the connections, and prepares the statements
	return turns.Contender{Name: name, Turn: func() float64 {
		ids := known
		want := effects()
		if !l.repeats {
			ids = l.newIDs()
			want += len(ids)
		}
		rate := l.send(b, server, ids)
		if got := effects(); got != want {
			b.Fatalf("%s has left %d effects, want %d", name, got, want)
		}
		return rate
	}}
}

func (l load) newIDs() []string {
	ids := make([]string, l.requests)
	for i := range ids {
		ids[i] = rand.Text()
	}
	return ids
}

// send posts a request for each ID, and returns the requests per second.
func (l load) send(b *testing.B, server *httptest.Server, ids []string) float64 {
	var taken atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for range l.clients {
		clients.Go(func() {
			for n := taken.Add(1); n <= int64(len(ids)); n = taken.Add(1) {
				if err := l.post(server, ids[n-1]); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	return float64(len(ids)) / time.Since(began).Seconds()
}

func (l load) post(server *httptest.Server, id string) error {
	r, err := http.NewRequest(http.MethodPost, server.URL, strings.NewReader(l.body))
	if err != nil {
		return err
	}
	r.Header = l.header(id)
	response, err := server.Client().Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// handler is a hand-written HTTP handler. It gets the request's body, and returns that of the response.
type handler func(r *http.Request, body []byte) ([]byte, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	response, err := h(r, body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(response) // the client reports a failure
}
