package webhook

import (
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Twilio returns a Verifier for X-Twilio-Signature, given an auth token or a shared key. Twilio
// signs the URL, so baseURL must be what precedes the request's path in the URL that Twilio calls,
// such as "https://example.com". It accepts forms, JSON and, with Config.AllowGET, GET requests.
//
// The ID is a hash of the signed URL and parameters, because one SID has many callbacks. It ignores
// the RetryCount of Conversations. If a person on a phone call presses the same digit twice, the second
// request can have the same ID, and is then skipped.
//
// Twilio sends no type and signs no timestamp. The response is an empty TwiML document.
func Twilio(baseURL string, secrets ...string) Verifier {
	bases, err := twilioBases(baseURL)
	if err = errors.Join(err, checkSecrets(secrets)); err != nil {
		return invalidVerifier{err}
	}
	return twilioVerifier{bases, slices.Clone(secrets)}
}

type twilioVerifier struct{ bases, secrets []string }

// twilioBases returns baseURL with and without a port. Twilio's products differ in which they sign.
func twilioBases(baseURL string) ([]string, error) {
	u, err := url.Parse(baseURL)
	if err != nil || !isHTTPURL(u) || u.RawQuery != "" {
		return nil, errors.New("the base URL is not of the form https://host")
	}
	other := strings.TrimSuffix(u.Host, ":"+u.Port())
	if u.Port() == "" {
		other = net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}
	prefix := strings.TrimSuffix(u.EscapedPath(), "/")
	return []string{u.Scheme + "://" + u.Host + prefix, u.Scheme + "://" + other + prefix}, nil
}

func (v twilioVerifier) Verify(r *http.Request, body []byte) (Delivery, error) {
	signature, err := base64.StdEncoding.Strict().DecodeString(r.Header.Get("X-Twilio-Signature"))
	if err != nil || len(signature) == 0 {
		return Delivery{}, errSignature
	}
	params, err := twilioParams(r, body)
	if err != nil {
		return Delivery{}, err
	}
	uri := r.RequestURI // unlike r.URL, it is not changed by http.StripPrefix
	if !strings.HasPrefix(uri, "/") {
		uri = r.URL.RequestURI()
	}
	for _, signed := range slices.Compact([]string{uri, escapeQuery(uri)}) {
		if content := append([]byte(signed), params...); v.matches(signature, content) {
			return Delivery{Content: withoutRetryCount(content), Respond: respondWith(http.StatusOK, "text/xml", "<Response/>")}, nil
		}
	}
	return Delivery{}, fmt.Errorf("%w Does the URL at Twilio consist of %s and the request's path?", errSignature, v.bases[0])
}

func (v twilioVerifier) matches(signature, content []byte) bool {
	algorithm := sha1.New
	if len(signature) == sha256.Size {
		algorithm = sha256.New
	}
	for _, secret := range v.secrets {
		for _, base := range v.bases {
			h := hmac.New(algorithm, []byte(secret))
			h.Write([]byte(base))
			h.Write(content)
			if hmac.Equal(signature, h.Sum(nil)) {
				return true
			}
		}
	}
	return false
}

var (
	conversationsEvent = regexp.MustCompile(`EventType=?on[A-Z]`)
	retryCount         = regexp.MustCompile(`RetryCount=?\d+`)
)

// withoutRetryCount removes the parameter in which Conversations numbers its attempts. It reads the
// signed bytes instead of the form, so that requests with one signature always have one ID.
func withoutRetryCount(signed []byte) []byte {
	if !conversationsEvent.Match(signed) {
		return signed
	}
	return retryCount.ReplaceAllLiteral(signed, nil)
}

// escapeQuery rewrites the spaces and apostrophes of a query as Twilio's SDK does for its second try.
func escapeQuery(uri string) string {
	path, query, ok := strings.Cut(uri, "?")
	if !ok {
		return uri
	}
	return path + "?" + strings.NewReplacer("+", "%20", "%27", "'").Replace(query)
}

// twilioParams returns what Twilio signs after the URL.
func twilioParams(r *http.Request, body []byte) (params []byte, err error) {
	if r.Method == http.MethodGet {
		return nil, nil
	}
	if sum := r.URL.Query().Get("bodySHA256"); sum != "" {
		if sum != fmt.Sprintf("%x", sha256.Sum256(body)) {
			return nil, errSignature
		}
		return nil, nil
	}
	const maxFormBytes = 1 << 20 // limits the work that an unverified request can cause
	if len(body) > maxFormBytes {
		return nil, errors.New("the form is larger than 1 MiB")
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return nil, fmt.Errorf("the body is not a form, and the URL has no bodySHA256: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(form)) {
		slices.Sort(form[name])
		for _, value := range slices.Compact(form[name]) {
			params = append(append(params, name...), value...)
		}
	}
	return params, nil
}
