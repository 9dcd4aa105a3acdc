package consumertest

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/fence"
	"github.com/ackafter/ackafter/internal/postgres/sandbox"
)

// httpRecorder is an http.RoundTripper that records a handler's requests and serves them in process.
type httpRecorder struct {
	service http.Handler           // nil responds to each request with {}
	lost    *sandbox.LostResponses // nil unless responses are lost

	mu  sync.Mutex
	all []request
}

// request is a recorded request whose method is not idempotent.
type request struct {
	id      string // of the message being handled; empty if unknown
	target  string // "POST https://mail.example/send"
	key     string // the Idempotency-Key header
	stepKey string // of the step that made the request, which may send it in any form
	text    string // URL, body and headers
	body    string
}

// keyHeader is the conventional header, specified in an IETF draft.
const keyHeader = "Idempotency-Key"

func (c *httpRecorder) client() *http.Client { return &http.Client{Transport: c} }

// RoundTrip implements http.RoundTripper.
func (c *httpRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		body, err = io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		_ = r.Body.Close()
	}
	c.record(r, body)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if c.lost != nil {
		if err := c.lost.Lose(r); err != nil {
			return nil, err
		}
	}
	served := r.Clone(r.Context())
	served.Body = io.NopCloser(bytes.NewReader(body))
	served.RequestURI = r.URL.RequestURI()
	served.Host = r.URL.Host
	recorder := httptest.NewRecorder()
	if c.service != nil {
		c.service.ServeHTTP(recorder, served)
	} else {
		recorder.Header().Set("Content-Type", "application/json")
		_, _ = recorder.WriteString("{}")
	}
	response := recorder.Result()
	response.Request = r
	return response, nil
}

func (c *httpRecorder) record(r *http.Request, body []byte) {
	if r.Method != http.MethodPost && r.Method != http.MethodPatch {
		return // HTTP defines the other methods as idempotent
	}
	step, _ := fence.StepFrom(r.Context())
	if step.WithoutKeys {
		return // the step does not repeat the call
	}
	made := request{target: r.Method + " " + r.URL.Redacted(), key: r.Header.Get(keyHeader), stepKey: step.Key, body: string(body)}
	if inv, ok := r.Context().Value(invocationKey{}).(*invocation); ok {
		made.id = strings.Join(inv.ids, ", ")
	} else if m := consumer.MessageFrom(r.Context()); m != nil {
		made.id = m.ID
	}
	text := []string{r.URL.String(), string(body)}
	for name, values := range r.Header {
		text = append(text, name+": "+strings.Join(values, ", "))
	}
	slices.Sort(text)
	made.text = strings.Join(text, "\n")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, made)
}

func (c *httpRecorder) list() []request {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.all)
}

const callAdvice = `
A rollback does not undo this request, and each retry sends it again. Make the call a step (package steps), send
the message ID as Idempotency-Key or the service's equivalent, or write an outbox event instead.
`

// checkStableKeys reports an idempotency key that changed when the same message was handled again.
func (c *httpRecorder) checkStableKeys(before *httpRecorder) string {
	known := map[string]bool{}
	for _, old := range before.list() {
		known[old.target+old.key] = true
	}
	for _, again := range c.list() {
		if again.key != "" && !known[again.target+again.key] {
			return fmt.Sprintf("the handler calls a service with a key that changes between attempts, while handling %s:\n\n    %s\n    %s: %s\n",
				orSomeMessage(again.id), again.target, keyHeader, again.key) + callAdvice
		}
	}
	return ""
}

func orSomeMessage(id string) string {
	if id == "" {
		return "a message"
	}
	return id
}
