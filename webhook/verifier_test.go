package webhook

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

type vector struct {
	Scheme, Secret, ID, Body, Signature string
	PublicKey                           string `json:"public_key"`
	Timestamp                           int64
}

func vectors(t testing.TB) (all []vector) {
	text, err := os.ReadFile("testdata/vectors.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &all))
	require.Len(t, all, 7)
	return all
}

func (v vector) provider() (func(...string) Verifier, http.Header) {
	at := fmt.Sprint(v.Timestamp)
	switch strings.Fields(v.Scheme)[0] {
	case "stripe":
		return Stripe, http.Header{"Stripe-Signature": {"t=" + at + "," + v.Signature}}
	case "slack":
		return Slack, http.Header{"X-Slack-Request-Timestamp": {at}, "X-Slack-Signature": {v.Signature}}
	case "github":
		return GitHub, http.Header{"X-Hub-Signature-256": {v.Signature}}
	case "shopify":
		return Shopify, http.Header{"X-Shopify-Hmac-Sha256": {v.Signature}}
	}
	return Standard, http.Header{"Webhook-Id": {v.ID}, "Webhook-Timestamp": {at}, "Webhook-Signature": {v.Signature}}
}

func (v vector) verify() error {
	verifier, h := v.provider()
	_, err := verifier(v.Secret+v.PublicKey).Verify(&http.Request{Header: h}, []byte(v.Body))
	return err
}

func flip(s string, i int) string { return s[:i] + string(s[i]^1) + s[i+1:] }

func TestVectors(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	const century = 100 * 365 * 24 * time.Hour
	for _, v := range vectors(t) {
		t.Run(v.Scheme, func(t *testing.T) {
			verifier, h := v.provider()
			right := v.Secret + v.PublicKey
			wrong := right[:10] + "Z" + right[11:]
			newFixture(t, db, Config{Verifier: verifier(wrong), Tolerance: century}).expect(401, h, v.Body)
			if v.Timestamp != 0 { // GitHub and Shopify sign no time
				newFixture(t, db, Config{Verifier: verifier(right)}).expect(401, h, v.Body)
			}
			rotating := newFixture(t, db, Config{Verifier: verifier(wrong, right), Tolerance: century})
			rotating.expect(401, h, flip(v.Body, 3))
			rotating.expect(401, http.Header{}, v.Body)
			require.Zero(t, rotating.waiting())
			rotating.expect(200, h, v.Body)
			require.Equal(t, 1, rotating.waiting())
		})
	}
}

func TestVectorsWithOneChangedByte(t *testing.T) {
	t.Parallel()
	for _, v := range vectors(t) {
		require.NoError(t, v.verify())
		for _, field := range []*string{&v.Body, &v.Signature, &v.ID} {
			for i := range len(*field) {
				*field = flip(*field, i)
				require.Error(t, v.verify(), "%+v", v)
				*field = flip(*field, i)
			}
		}
		if v.Timestamp++; v.Timestamp > 1 {
			require.Error(t, v.verify(), "the time is under the signature")
		}
	}
}

func TestHeadersTwice(t *testing.T) {
	t.Parallel()
	for _, v := range vectors(t) {
		verifier, right := v.provider()
		with := func(other vector) error {
			_, h := other.provider()
			for name := range right {
				h.Add(name, right.Get(name))
			}
			_, err := verifier(v.Secret+v.PublicKey).Verify(&http.Request{Header: h}, []byte(v.Body))
			return err
		}
		other := v
		other.Signature = flip(v.Signature, 20)
		require.NoError(t, with(other), "%s: one valid signature is enough", v.Scheme)
		if other.Timestamp++; v.Timestamp != 0 {
			require.Error(t, with(other), "%s: two times", v.Scheme)
		}
	}
	h := fromGitHub("a", "")
	h.Add("X-Github-Delivery", "b")
	_, err := GitHub(secret).Verify(&http.Request{Header: h}, nil)
	require.ErrorContains(t, err, "several different values")
}

func TestIDTypeAndTime(t *testing.T) {
	t.Parallel()
	const body = `{"id": "i", "event_id": "i", "type": "t", "created": 99, "event_time": 99, "timestamp": "1970-01-01T00:01:39Z"}`
	keys, _ := parseStandardKeys([]string{secret})
	h := fromSlack(0, body)
	for name, value := range map[string]string{
		"stripe-signature": "t=5, v0=00, v1=00, v1=" + hexMAC("5."+body),
		"svix-id":          "i", "svix-timestamp": "5", "svix-signature": "v2,AA== " + keys.sign("i", "5", []byte(body)),
		"x-shopify-hmac-sha256": base64.StdEncoding.EncodeToString(mac([]byte(secret), body, nil)),
		"x-shopify-webhook-id":  "i", "x-shopify-topic": "t", "x-shopify-triggered-at": "1970-01-01T00:01:39.5Z",
	} {
		h.Set(name, value)
	}
	for _, v := range []Verifier{Slack(secret), Stripe(secret), Standard(secret), Shopify(secret)} {
		d, err := v.Verify(&http.Request{Header: h}, []byte(body))
		require.NoError(t, err)
		require.Equal(t, []any{"i", "t", int64(99)}, []any{d.ID, d.Type, d.Time.Unix()})
	}
}

func TestEmptySecretIsAnErrorAtNew(t *testing.T) {
	t.Parallel()
	bad := []Verifier{Standard("whsec_"), Standard("whpk_AAAA"), Standard("not base64"), VerifierFunc(nil)}
	for _, verifier := range []func(...string) Verifier{GitHub, Stripe, Standard, Slack, Shopify} {
		bad = append(bad, verifier(), verifier(""), verifier(secret, " "), verifier(secret+"\n"))
	}
	for _, v := range bad {
		_, err := New(Config{Verifier: v, Lease: 10, Prefetch: -1})
		for _, field := range []string{"Verifier", "Pool", "Name", "Lease", "Prefetch"} {
			require.ErrorContains(t, err, "Config."+field)
		}
		require.NotContains(t, err.Error(), secret)
	}
}

func FuzzVerify(f *testing.F) {
	all := vectors(f)
	for _, v := range all {
		f.Add(v.Signature, v.Body, v.Timestamp)
	}
	f.Fuzz(func(t *testing.T, signature, body string, timestamp int64) {
		for _, v := range all {
			signed := v.Body
			v.Signature, v.Body, v.Timestamp = signature, body, timestamp
			if v.verify() == nil {
				require.Equal(t, signed, body)
			}
		}
	})
}
