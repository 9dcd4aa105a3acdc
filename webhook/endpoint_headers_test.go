package webhook

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Guarantee: R9.
func TestCredentialsAreNotStoredButTheSendersIdentityIs(t *testing.T) {
	t.Parallel()
	s := newFixture(t, pgtest.New(t), Config{})
	credentials := strings.Fields(`apikey x_api_key x-access-key x-auth x-password x-password-hash x-jwt cf-access-jwt-assertion
		x-credentials authentication x-session x-session-key x-jwt-token x-csrf x-hmac proxy-authorization
		verif-hash x-hotmart-hottok x-webhook-key x-hook-key aeg-sas-key x-functions-key ocp-apim-subscription-key x-passphrase`)
	identities := strings.Fields(`x-credential-username x-jwt-claim-sub x-authentication-user x-session-id x-author x-request-id
		x-verified-user x-webhook-key-id x-event-key idempotency-key`)
	header := fromGitHub("1", "{}")
	for _, name := range credentials {
		header.Set(name, "hidden")
	}
	for _, name := range identities {
		header.Set(name, "partner")
	}
	s.expect(http.StatusOK, header, "{}")

	handled, _ := s.work()
	m := next(t, handled)
	for _, name := range credentials {
		assert.Empty(t, m.Headers.Get(name), name)
	}
	for _, name := range identities {
		assert.Equal(t, "partner", m.Headers.Get(name), name)
	}
}

func TestHeadersAreStoredAsTheVerifierLeavesThem(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]func(http.Header) http.Header{
		"changed":  func(h http.Header) http.Header { return h },
		"replaced": http.Header.Clone,
	} {
		s := newFixture(t, pgtest.New(t), Config{Verifier: VerifierFunc(func(r *http.Request, _ []byte) (Delivery, error) {
			r.Header = own(r.Header)
			r.Header.Del("X-Acme")
			r.Header.Set("X-Order", "7")
			return Delivery{ID: "1"}, nil
		})})
		s.expect(http.StatusOK, http.Header{"X-Acme": {"hidden"}}, "{}")
		handled, _ := s.work()
		m := next(t, handled)
		assert.Empty(t, m.Headers.Get("x-acme"), name)
		assert.Equal(t, "7", m.Headers.Get("x-order"), name)
	}
}
