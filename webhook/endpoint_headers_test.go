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
		x-credentials authentication x-session x-session-key x-jwt-token x-csrf x-hmac proxy-authorization`)
	identities := strings.Fields(`x-credential-username x-jwt-claim-sub x-authentication-user x-session-id x-author x-request-id`)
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
