package standardwebhooks

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	reference "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/webhook"
)

const body = `{"type":"invoice.paid","data":{"name":"Müller"}}`

// scheme is one endpoint's keys, as this library and the reference library take them.
type scheme struct {
	signing, verifying string
	sign               func(id string, at time.Time, body []byte) (string, error)
	reference          interface {
		Verify(body []byte, h http.Header) error
		VerifyEndpointVerificationResponse(challenge, response string) error
	}
}

// schemes returns the keys of an endpoint. All endpoints share one Ed25519 key.
func schemes(t *testing.T, endpoint string) map[string]scheme {
	secret := webhook.NewSecret()
	symmetric, err := reference.NewWebhook(secret)
	require.NoError(t, err)

	private := "whsk_" + base64.StdEncoding.EncodeToString(make([]byte, ed25519.SeedSize))
	signer, err := reference.NewWebhookAsymmetricSigner(private)
	require.NoError(t, err)
	asymmetric, err := reference.NewWebhookAsymmetric(endpoint, []string{signer.PublicKey()})
	require.NoError(t, err)
	sign := func(id string, at time.Time, body []byte) (string, error) { return signer.Sign(endpoint, id, at, body) }

	return map[string]scheme{
		"v1":  {secret, secret, symmetric.Sign, symmetric},
		"v2a": {private + "." + endpoint, signer.PublicKey() + "." + endpoint, sign, asymmetric},
	}
}

// Guarantee: R13.
func TestReferenceVerifiesOurWebhooks(t *testing.T) {
	t.Parallel()
	for name, s := range schemes(t, "ep_ann") {
		results := make(chan error, 2)
		other := schemes(t, "ep_bob")[name]
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			received, _ := io.ReadAll(r.Body) // a part of the body fails the verification
			results <- s.reference.Verify(received, r.Header)
			results <- other.reference.Verify(received, r.Header)
		}))
		t.Cleanup(server.Close)
		p, err := webhook.NewPublisher(webhook.PublisherConfig{Receiver: webhook.Receiver{URL: server.URL, Secrets: []string{s.signing}}})
		require.NoError(t, err)
		require.NoError(t, errors.Join(p.Publish(t.Context(), []*consumer.Message{{ID: "invoice.7", Body: []byte(body)}})...))
		require.NoError(t, p.Close())
		require.NoError(t, <-results, name)
		require.Error(t, <-results, "%s at another endpoint", name)
	}
}

// Guarantee: R13.
func TestWeVerifyTheWebhooksOfTheReference(t *testing.T) {
	t.Parallel()
	for name, s := range schemes(t, "ep_ann") {
		now := time.Now()
		signature, err := s.sign("msg_1", now, []byte(body))
		require.NoError(t, err)
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		r.Header.Set(reference.HeaderWebhookID, "msg_1")
		r.Header.Set(reference.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
		r.Header.Set(reference.HeaderWebhookSignature, signature)

		d, err := webhook.Standard(s.verifying).Verify(r, []byte(body))
		require.NoError(t, err, name)
		require.Equal(t, "msg_1", d.ID)
		_, err = webhook.Standard(schemes(t, "ep_bob")[name].verifying).Verify(r, []byte(body))
		require.Error(t, err, "%s at another endpoint", name)
	}
}

// Guarantee: R13.
func TestReferenceAcceptsOurResponseToAChallenge(t *testing.T) {
	t.Parallel()
	const challenge = "c2l4dGVlbiByYW5kb20gYnl0ZXM="
	for name, s := range schemes(t, "ep_ann") {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		r.Header.Set(reference.HeaderWebhookChallenge, challenge)
		d, err := webhook.Standard(s.verifying).Verify(r, []byte(body))
		require.NoError(t, err, name)
		w := httptest.NewRecorder()
		d.Respond(w)
		require.NoError(t, s.reference.VerifyEndpointVerificationResponse(challenge, w.Header().Get(reference.HeaderWebhookChallengeResponse)), name)
	}
}
