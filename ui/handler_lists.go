package ui

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/status"
	"github.com/ackafter/ackafter/migrations"
)

// pageSize is the number of messages on a page of a list.
const pageSize = 50

// groupTotals holds the failure groups and their totals.
type groupTotals struct {
	Groups            []failures.Group
	Causes            []cause        // the groups to show
	Status            *status.Status // set on the first page
	StatusErr         error          // why Status is nil there
	Capped            bool           // Groups and the totals may be incomplete
	Messages, ForGood int64
	Oldest, Newest    time.Time
}

func totalsOf(groups []failures.Group) groupTotals {
	o := groupTotals{Groups: groups, Capped: len(groups) == failures.MaxGroups}
	for i, g := range groups {
		o.Messages += g.Messages
		o.ForGood += g.ForGood
		if i == 0 || g.Oldest.Before(o.Oldest) {
			o.Oldest = g.Oldest
		}
		if g.Newest.After(o.Newest) {
			o.Newest = g.Newest
		}
	}
	return o
}

func (h *Handler) groups(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	groups, err := h.store.Groups(r.Context(), f)
	if err != nil {
		return err
	}
	o := totalsOf(groups)
	o.Causes, err = h.causes(r.Context(), f, o.Groups)
	if err != nil {
		return err
	}
	p := page{Template: "groups", Title: "Failed messages", Tab: "failed"}
	if link("", r.URL.Query()) == "" {
		o.Status, o.StatusErr = status.Read(r.Context(), h.pool, h.cfg.Schema)
		p.Level = levelOf(o.Status)
	}
	p.Data = o
	return h.render(w, r, p)
}

// cause is a row of the table of errors.
type cause struct {
	operator.Cause
	// Error is the signature or, for a missing ID, the error of the example. A signature is cut, and hides the
	// names of the headers among which the operator will find the ID.
	Error string
}

func (h *Handler) causes(ctx context.Context, f failures.Filter, groups []failures.Group) ([]cause, error) {
	found, err := operator.Causes(ctx, h.pool, h.cfg.Schema, f, groups)
	if err != nil {
		return nil, err
	}
	causes := make([]cause, len(found))
	for i, c := range found {
		causes[i] = cause{Cause: c, Error: operator.Pattern(c.Signature)}
		if !operator.IsMissingID(c.Signature) {
			continue
		}
		example, err := h.store.List(ctx, failures.Filter{Subscriber: c.Subscriber, IDs: []string{c.Example}}, failures.ListOptions{Limit: 1})
		if err != nil {
			return nil, err
		}
		if len(example.Messages) == 1 { // unless it has just been retried
			causes[i].Error = example.Messages[0].Error
		}
	}
	return causes, nil
}

// messages returns a route that pages through the result of read.
func (h *Handler) messages(title string, read func(context.Context, failures.Filter, failures.ListOptions) (failures.Page, error)) route {
	return route{get: filtered(func(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
		list, err := read(r.Context(), f, failures.ListOptions{Limit: pageSize, After: failures.Cursor(r.URL.Query().Get("after"))})
		if err != nil {
			return err
		}
		return h.render(w, r, page{Template: "messages", Title: title, Tab: "failed", Data: list})
	})}
}

func (h *Handler) export(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	if _, err := h.store.List(r.Context(), f, failures.ListOptions{Limit: 1}); err != nil {
		return err // fail before the download starts
	}
	write := h.store.Export
	name := "failures.jsonl"
	contentType := "application/jsonl"
	if r.URL.Query().Get("format") == "csv" {
		write = h.store.ExportCSV
		name = "failures.csv"
		contentType = "text/csv; charset=utf-8"
	}
	attach(w, name, contentType)
	if write(r.Context(), w, f) != nil {
		panic(http.ErrAbortHandler) // a truncated file must not look complete
	}
	return nil
}

func attach(w http.ResponseWriter, name, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Disposition", `attachment; filename="`+name+`"`)
}

func (h *Handler) history(w http.ResponseWriter, r *http.Request) error {
	before, err := strconv.ParseInt(cmp.Or(r.URL.Query().Get("below"), "0"), 10, 64)
	if err != nil {
		return badRequest(err)
	}
	actions, err := h.store.Actions(r.Context(), before)
	if err != nil {
		return err
	}
	return h.render(w, r, page{Template: "history", Title: "History", Tab: "history", Data: actions})
}

// reports returns a route that shows one table per reporter. If one fails, the others are still shown,
// since a role often has privileges only for the features in use.
func (h *Handler) reports(title string, reporters ...operator.Reporter) route {
	type section struct {
		operator.Report
		Err *httpError
	}
	return route{get: func(w http.ResponseWriter, r *http.Request) error {
		p := page{Template: "reports", Title: title, Tab: title}
		sections := make([]section, len(reporters))
		for i, read := range reporters {
			var err error
			sections[i].Report, err = read(r.Context(), h.pool, h.cfg.Schema)
			if err != nil {
				sections[i].Err = toHTTPError(err)
				if i == 0 || !errors.Is(err, migrations.ErrOutdated) { // later sections are optional features
					p.Status = sections[i].Err.Status
				}
			}
		}
		p.Data = sections
		return h.render(w, r, p)
	}}
}
