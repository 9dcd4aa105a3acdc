package rabbitmq

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/ackafter/ackafter/internal/util/validate"
)

var errURLEncoding = errors.New("URL cannot be parsed: the format is amqp://user:password@host:port/vhost, and every reserved character (such as @ : / ? # %) in user, password or vhost must be percent-encoded; net/url.UserPassword does that")

// urlSeparator requires a scheme to follow, because a password or a vhost may contain a comma.
var urlSeparator = regexp.MustCompile(`(?i)[,;\s]+([a-z]+://)`)

// splitURLs returns the URLs in Config.URL, and at least one.
func splitURLs(list string) (urls []string) {
	list = strings.TrimSpace(strings.TrimLeft(list, ",; \t\r\n"))
	for {
		at := urlSeparator.FindStringSubmatchIndex(list)
		if at == nil {
			break
		}
		urls = append(urls, list[:at[0]])
		list = list[at[2]:]
	}
	if len(urls) > 0 {
		list = strings.TrimRight(list, ",; \t\r\n")
	}
	return append(urls, list)
}

// parseNodes returns the nodes in c.URL. Its errors begin with the name of that field.
func parseNodes(c Config) ([]node, error) {
	if err := validate.Address(c.URL); err != nil {
		return nil, fmt.Errorf("URL: %w", err)
	}
	urls := splitURLs(c.URL)
	nodes := make([]node, len(urls))
	for i, raw := range urls {
		uri, err := parseURL(raw)
		nodes[i] = node{index: i, url: raw, uri: uri, config: c}
		if err == nil && nodes[i].vhost() != nodes[0].vhost() {
			err = fmt.Errorf("URL has the vhosts %q and %q: all URLs must have the same one", nodes[0].vhost(), nodes[i].vhost())
		}
		if err != nil {
			if len(urls) > 1 {
				err = fmt.Errorf("%w (URL %d of %d)", err, i+1, len(urls))
			}
			return nil, err
		}
	}
	return nodes, nil
}

// hasHostList reports whether a URL, without its scheme, has the form user@host1,host2/vhost.
func hasHostList(rest string) bool {
	host := rest[strings.LastIndex(rest, "@")+1:]
	if end := strings.IndexAny(host, "/?#"); end >= 0 {
		host = host[:end]
	}
	return strings.ContainsAny(host, ",;")
}

// parseURL parses one URL. Unlike those of net/url, its errors never quote text that may be
// part of the password.
func parseURL(raw string) (amqp.URI, error) {
	if raw == "" {
		return amqp.URI{}, errors.New("URL is empty: the format is amqp://user:password@host:port/vhost")
	}
	rest, err := cutScheme(raw)
	if err != nil {
		return amqp.URI{}, err
	}
	if hasHostList(rest) {
		return amqp.URI{}, errors.New("URL has a list of hosts: give each node a complete URL, as in amqp://user:password@host1,amqp://user:password@host2")
	}
	u, err := url.Parse(raw)
	// An unescaped reserved character ends the host early, and the rest of the password would
	// be parsed as the path.
	_, afterHost, _ := strings.Cut(strings.NewReplacer("?", "/", "#", "/").Replace(rest), "/")
	if err != nil || u.Fragment != "" || strings.ContainsAny(raw, " \t\r\n") || strings.Contains(afterHost, "@") {
		return amqp.URI{}, errURLEncoding
	}
	if u.Hostname() == "" {
		return amqp.URI{}, errors.New("URL has no host")
	}
	if port := u.Port(); port != "" {
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return amqp.URI{}, fmt.Errorf("URL has the port %s: it must be between 1 and 65535", port)
		}
	}
	return parseParameters(raw, u.Query())
}

// cutScheme returns raw without its scheme.
func cutScheme(raw string) (string, error) {
	scheme, rest, found := strings.Cut(raw, "://")
	if !found || strings.ContainsAny(scheme, ":@") { // the :// may be part of a password
		return "", errors.New("URL has no scheme: it must begin with amqp:// or amqps://")
	}
	if s := strings.ToLower(scheme); s != "amqp" && s != "amqps" {
		return "", fmt.Errorf("URL has the scheme %q: it must be amqp or amqps", scheme)
	}
	return rest, nil
}

// parseParameters finishes parsing an otherwise valid URL. Query parameters are safe to quote.
func parseParameters(raw string, parameters url.Values) (amqp.URI, error) {
	for _, mechanism := range parameters["auth_mechanism"] {
		switch strings.ToUpper(mechanism) {
		case "PLAIN", "AMQPLAIN", "EXTERNAL":
		default:
			return amqp.URI{}, fmt.Errorf("URL has the auth_mechanism %q: it must be plain, amqplain or external", mechanism)
		}
	}
	uri, err := amqp.ParseURI(raw)
	if err != nil {
		return amqp.URI{}, fmt.Errorf("URL: %w", err)
	}
	return uri, nil
}
