package idempotency

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/util/credential"
)

// transportHeaders describe one transmission of a response.
var transportHeaders = []string{"connection", "date", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}

func containsFold(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
}

func isStorable(cfg *Config, name string) bool {
	name = strings.ToLower(strings.TrimPrefix(name, http.TrailerPrefix))
	switch {
	case containsFold(cfg.SecretHeaders, name):
		return false
	case containsFold(cfg.Headers, name), strings.HasPrefix(name, "access-control-"):
		return true
	}
	return !slices.Contains(transportHeaders, name) && !credential.InResponse(name)
}

// storedHeader returns the headers of a that a replay gets.
func storedHeader(cfg *Config, a Answer) http.Header {
	stored := http.Header{}
	for name, values := range a.Header {
		if !isStorable(cfg, name) {
			continue
		}
		name = pgtext.Sanitize(name)
		if len(values) == 0 {
			stored[name] = values // see headerChanges
		}
		for _, value := range values {
			stored.Add(name, pgtext.Sanitize(value))
		}
	}
	if stored.Get("Content-Length") != strconv.Itoa(len(a.Body)) { // copied from another response
		stored.Del("Content-Length")
	}
	return stored
}

// isCumulative reports whether a handler's values are added to those of outer middleware.
func isCumulative(name string) bool { return name == "Set-Cookie" || name == "Vary" || name == "Link" }

// headerChanges returns what a handler has changed in the headers of outer middleware. Only that is
// stored, because the middleware runs again for a retry. An empty slice means deleted. A nil slice
// suppresses an automatic header, as in net/http.
func headerChanges(before, after http.Header) http.Header {
	changes := after.Clone()
	for name, old := range before {
		switch values, ok := changes[name]; {
		case !ok:
			changes[name] = []string{}
		case slices.Equal(values, old):
			delete(changes, name)
		case isCumulative(name) && len(values) > len(old) && slices.Equal(values[:len(old)], old):
			changes[name] = values[len(old):]
		}
	}
	return changes
}

// applyChanges applies the result of headerChanges to header.
func applyChanges(header, changes http.Header) {
	for name, values := range changes {
		switch {
		case values != nil && len(values) == 0:
			delete(header, name)
		case isCumulative(name):
			header[name] = slices.Concat(header[name], values)
		default:
			header[name] = values
		}
	}
}
