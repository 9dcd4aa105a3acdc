package provider

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/ackafter/ackafter/internal/handlertx/aftercommit"
	"github.com/ackafter/ackafter/internal/util/httpmethod"
)

// KeyHeader is the conventional header for an idempotency key, specified in an IETF draft.
const KeyHeader = "Idempotency-Key"

// Call is a request that a Provider has received.
type Call struct {
	*http.Request
	Content    string            // the body
	Parameters map[string]string // the path, and the fields of the query and the body
	Acts       bool              // it changes something, and a retry of the handler can repeat it
	Attempt    Attempt
	Step       Step // that made the request, which may send its key in any form
	Failure    Failure
}

// acts is false for a read, for the request of an OAuth token, and in a function of inbox.AfterCommit.
func acts(c Call) bool {
	reads := httpmethod.IsSafe(cmp.Or(c.Method, http.MethodGet))
	return !reads && c.Parameters["grant_type"] == "" && !aftercommit.Running(c.Context())
}

// Adds reports whether c has a further effect each time, unless the provider recognizes it. HTTP defines the other
// methods as idempotent.
func (c Call) Adds() bool {
	return c.Acts && (c.Method == http.MethodPost || c.Method == http.MethodPatch)
}

// NeedsKey reports whether a retry could repeat the effect of c. A step without keys does not repeat its call.
func (c Call) NeedsKey() bool { return c.Adds() && !c.Step.WithoutKeys }

// InStep reports whether c has the context of a step's function.
func (c Call) InStep() bool { return c.Step.Key != "" }

// Failed reports whether c has got a Failure instead of reaching the service.
func (c Call) Failed() bool { return c.Failure != Failure{} }

// Key returns the idempotency key of c, or "" if none can be recognized.
func (c Call) Key() string {
	key := c.Header.Get(KeyHeader)
	if key == "" && c.Mentions(c.Step.Key) {
		return c.Step.Key
	}
	return key
}

// Mentions reports whether the URL, the headers or the body of c contain id. It is false for an empty id.
func (c Call) Mentions(id string) bool {
	request := fmt.Sprintln(c.URL, c.Header, c.Content)
	return id != "" && (strings.Contains(request, id) || strings.Contains(request, compact(id)))
}

// compact returns a UUID as it is sent in a field that has room for fewer than 36 characters, like a SEPA reference.
// Other IDs stay as they are, because "1-2" would be found in too many requests.
func compact(id string) string {
	if len(id) != 36 {
		return id
	}
	return strings.ReplaceAll(id, "-", "")
}

// Target returns "POST https://mail.example/send".
func (c Call) Target() string { return c.Method + " " + c.URL.Redacted() }

// Label returns "POST /login". If Case.Ignore lists it, the request counts as a read.
func (c Call) Label() string { return c.Method + " /" + strings.TrimPrefix(c.URL.Path, "/") }

var idInPath = regexp.MustCompile(`[^/]*\d[^/]*`)

// route is Target without the query, and without the segments of the path that may be IDs.
func (c Call) route() string {
	return c.Method + " " + c.URL.Host + idInPath.ReplaceAllString(c.URL.Path, "*")
}

// Site identifies the code that has sent a request, in any attempt at any work.
type Site struct{ step, route string }

// Site returns the Site of c.
func (c Call) Site() Site { return Site{c.Step.String(), c.route()} }

// Repeats reports whether c has the site and the parameters of other.
func (c Call) Repeats(other Call) bool {
	return c.Site() == other.Site() && maps.Equal(c.Parameters, other.Parameters)
}

// parameters returns Call.Parameters, which depend neither on the order of the fields nor on a multipart boundary.
func parameters(c Call) map[string]string {
	all := map[string]string{"path": c.URL.Path}
	for _, fields := range []url.Values{c.URL.Query(), bodyFields(c)} {
		for name, values := range fields {
			all[name] += strings.Join(values, ", ")
		}
	}
	return all
}

func bodyFields(c Call) url.Values {
	kind, options, _ := mime.ParseMediaType(c.Header.Get("Content-Type"))
	form, formErr := url.ParseQuery(c.Content)
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(c.Content))
	decoder.UseNumber()
	jsonErr := decoder.Decode(&object)

	fields := url.Values{}
	switch {
	case jsonErr == nil:
		for name, value := range object {
			sorted, _ := json.Marshal(value) // a decoded value always marshals
			fields.Add(name, string(sorted))
		}
	case strings.HasPrefix(kind, "multipart/"):
		parts := multipart.NewReader(strings.NewReader(c.Content), options["boundary"])
		for part, err := parts.NextPart(); err == nil; part, err = parts.NextPart() {
			content, _ := io.ReadAll(part) // a truncated part is compared as it is
			fields.Add(part.FormName(), string(content))
		}
	case formErr == nil && kind == "application/x-www-form-urlencoded":
		return form
	default:
		fields.Add("body", c.Content)
	}
	return fields
}

// Contents returns the target and body of each call, without the step's key, which differs between runs.
func Contents(calls []Call) (contents []string) {
	for _, c := range calls {
		content := c.Target() + " " + c.Content
		if c.InStep() {
			content = strings.NewReplacer(c.Step.Key, "KEY", compact(c.Step.Key), "KEY").Replace(content)
		}
		contents = append(contents, content)
	}
	return contents
}
