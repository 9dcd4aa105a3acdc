package webhook

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/operation"
)

// These are the examples of the specification.
const (
	examplePrivate  = "whsk_4uKPjji/dhB8w6GW3YYDnIMYvXcdHrvH6lidTr4Z+EY="
	examplePublic   = "whpk_uWKK13PfwqyOgrqT0OrWKcS2uVD7e89+oUKnkoPjx7w="
	exampleEndpoint = ".ep_2fVZdC8Kx9TR4ZoCqHWt3NnLgRb"
	exampleShared   = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
)

func requestFor(t *testing.T, secret string, headers ...consumer.Header) *http.Request {
	m := &consumer.Message{ID: "e-1", Body: []byte("{}"), Headers: headers}
	req, err := Receiver{URL: "https://example.invalid", Secrets: []string{secret}}.request(t.Context(), m, time.Now())
	require.NoError(t, err)
	return req
}

// Guarantee: R13.
func TestSignatureIsValidOnlyAtItsEndpoint(t *testing.T) {
	t.Parallel()
	req := requestFor(t, examplePrivate+".ann")
	_, err := Standard(examplePublic+".ann").Verify(req, []byte("{}"))
	require.NoError(t, err)
	for _, other := range []string{examplePublic + ".bob", examplePublic} {
		_, err = Standard(other).Verify(req, []byte("{}"))
		require.ErrorIs(t, err, errSignature, other)
	}
}

// Guarantee: R13.
func TestPrivateKeyNeedsAnEndpoint(t *testing.T) {
	t.Parallel()
	for suffix, want := range map[string]string{"": "append a dot and an ID", ".": "is empty", ".a.b": "contains a dot"} {
		err := Receiver{URL: "https://example.invalid", Secrets: []string{examplePrivate + suffix}}.Validate()
		require.ErrorContains(t, err, want)
	}
	_, err := Standard(examplePrivate).Verify(requestFor(t, exampleShared), nil)
	require.ErrorContains(t, err, "needs the public one")
}

// Guarantee: R13.
func TestChallengeIsNoEvent(t *testing.T) {
	t.Parallel()
	req := requestFor(t, exampleShared)
	req.Header.Set("Webhook-Challenge", "0njH7N3kV5eXPB+/eh+eoA2Ahvz2JgNp0iC/BLOl6yM=")
	for want, verifier := range map[string]Verifier{
		"v1,2WoO4Z1kjgoudcvk4PX/8LDD6FNJDEUHMtYqZpNx/FA=":  Standard(exampleShared, examplePublic+exampleEndpoint),
		"v2a,t0RDFhzk7OtVzgvMsjuXnodSWuby2BVX+zPqw2/ksUk=": Standard(examplePublic+exampleEndpoint, exampleShared),
	} {
		d, err := verifier.Verify(req, []byte("{}"))
		require.NoError(t, err)
		require.Empty(t, d.ID)
		require.NotNil(t, d.Reply)
		response := httptest.NewRecorder()
		d.Respond(response)
		require.Equal(t, want, response.Header().Get("Webhook-Challenge-Response"))
	}
	_, err := Standard(examplePublic).Verify(req, []byte("{}"))
	require.ErrorContains(t, err, "needs the endpoint's ID")
}

// Guarantee: R14.
func TestWebhookCarriesNoInternalContext(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"baggage", "Baggage", "uberctx-user", "ot-baggage-user", "jaeger-baggage", "Correlation-Context",
		operation.Header, "webhook-challenge"} {
		req := requestFor(t, exampleShared, consumer.Header{Key: name, Value: []byte("user=ann")}, consumer.Header{Key: "traceparent", Value: []byte("00")})
		require.Empty(t, req.Header.Values(name), name)
		require.Equal(t, "00", req.Header.Get("Traceparent"))
	}
}
