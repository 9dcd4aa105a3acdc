package ui

import (
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
)

// backParameter carries the page from which an operator came through a form and its result.
const backParameter = "back"

// maxBackBytes keeps a redirect within the header limit of a proxy.
const maxBackBytes = 1000

// cameFrom returns the list or message from which the operator came to r, with its filter, or "" if that is unknown.
// The result is always a page of this handler that changes nothing.
func cameFrom(r *http.Request) string {
	address := r.URL.Query().Get(backParameter)
	if address == "" && r.Method == http.MethodGet {
		address = r.Referer()
	}
	from, err := url.Parse(address)
	if err != nil || address == "" || len(address) > maxBackBytes {
		return ""
	}
	_, page := path.Split(from.Path)
	lists := []string{"", "messages", "discarded", "overview", "recovery", "workers", "outbox", "requests", "history", "trace", "message"}
	if !slices.Contains(lists, page) || page == routeOf(r) {
		return ""
	}
	if page == "" {
		page = "./"
	}
	query := from.Query()
	for _, notice := range []string{"retried", "discarded", "restored", "canceled", "done", retriedAt, discardedSince, discardedBefore, leftParameter, busyParameter} {
		query.Del(notice)
	}
	return strings.TrimSuffix(page+"?"+query.Encode(), "?")
}

// backOr returns the result of cameFrom, or else fallback.
func backOr(r *http.Request, fallback string) string {
	if from := cameFrom(r); from != "" {
		return from
	}
	return fallback
}

// withParameter adds a parameter to a link, unless value is empty.
func withParameter(address, name, value string) string {
	if value == "" {
		return address
	}
	separator := "?"
	if strings.Contains(address, "?") {
		separator = "&"
	}
	return address + separator + name + "=" + url.QueryEscape(value)
}

func routeOf(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, "/") }
