package provider_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/sandbox/provider"
)

func received(t *testing.T, contentType, body string) provider.Call {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://bank.test/pay", strings.NewReader(body))
	require.NoError(t, err)
	r.Header.Set("Content-Type", contentType)
	var p provider.Provider
	response, err := p.RoundTrip(r)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return p.Log().Calls[0]
}

func TestOnlyTheValuesOfARequestAreCompared(t *testing.T) {
	t.Parallel()
	form := func(body string) provider.Call { return received(t, "application/x-www-form-urlencoded", body) }
	text := func(body string) provider.Call { return received(t, "", body) }
	parts := func(boundary, value string) provider.Call {
		return received(t, "multipart/form-data; boundary="+boundary,
			"--"+boundary+"\r\nContent-Disposition: form-data; name=a\r\n\r\n"+value+"\r\n--"+boundary+"--\r\n")
	}
	for name, c := range map[string]struct{ first, equal, different provider.Call }{
		"form":          {form("a=1&b=2"), form("b=2&a=1"), form("a=2&b=1")},
		"JSON":          {text(`{"p":{"a":1,"b":2}}`), text(`{"p": {"b": 2, "a": 1}}`), text(`{"p":{"a":1}}`)},
		"large integer": {text(`{"a":9007199254740992}`), text(`{"a": 9007199254740992}`), text(`{"a":9007199254740993}`)},
		"multipart":     {parts("x", "1"), parts("y", "1"), parts("x", "2")},
		"other":         {text("<a>1</a>"), text("<a>1</a>"), text("<a>2</a>")},
	} {
		require.True(t, c.first.Repeats(c.equal), name)
		require.False(t, c.first.Repeats(c.different), name)
	}
}

func TestOnlyAUUIDIsFoundWithoutItsHyphens(t *testing.T) {
	t.Parallel()
	transfer := received(t, "", "<EndToEndId>5f0c7c1e8a524b6d9c3e2d7f41a9b860</EndToEndId><Amount>12</Amount>")
	require.True(t, transfer.Mentions("5f0c7c1e-8a52-4b6d-9c3e-2d7f41a9b860"))
	require.False(t, transfer.Mentions("1-2"))
}
