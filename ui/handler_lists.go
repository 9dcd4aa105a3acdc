package ui

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/retry/inboxlink"
)

// pageSize is the number of messages on a page of a list.
const pageSize = 50

// groupTotals holds the failure groups and their totals.
type groupTotals struct {
	Groups            []failures.Group
	Causes            []cause        // the groups to show
	GroupsErr         error          // why the first page has no Causes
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
		if g.LastFailed.After(o.Newest) {
			o.Newest = g.LastFailed
		}
	}
	return o
}

func (h *Handler) groups(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	read := h.readGroups
	if showsStatus(r) {
		read = h.readGroupsAndStatus
	}
	o, err := read(r.Context(), f)
	if err != nil {
		return err
	}
	p := page{Template: "groups", Title: "Failed messages", Tab: "failed", Data: o}
	if showsStatus(r) {
		p.Level = levelOf(o.Status)
	}
	return h.render(w, r, p)
}

// readGroupsAndStatus reads the two parts of the first page. Either is shown if the other is too slow.
func (h *Handler) readGroupsAndStatus(ctx context.Context, f failures.Filter) (groupTotals, error) {
	o, err := readPart(ctx, "failures groups", func(ctx context.Context) (groupTotals, error) { return h.readGroups(ctx, f) })
	if err != nil && !isTooSlow(err) {
		return o, err
	}
	o.GroupsErr = err
	o.Status, o.StatusErr = readPart(ctx, "status", func(ctx context.Context) (*status.Status, error) {
		return status.Read(ctx, h.pool, h.cfg.Schema)
	})
	if o.GroupsErr != nil && o.StatusErr != nil {
		return o, o.GroupsErr
	}
	return o, nil
}

func (h *Handler) readGroups(ctx context.Context, f failures.Filter) (groupTotals, error) {
	groups, err := h.store.Groups(ctx, f)
	if err != nil {
		return groupTotals{}, err
	}
	o := totalsOf(groups)
	o.Causes, err = h.causes(ctx, f, groups)
	return o, err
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
	var withoutID []failures.Match
	for i, c := range found {
		causes[i] = cause{Cause: c, Error: operator.Pattern(c.Signature)}
		if inboxlink.MentionsNoID(c.Signature) {
			withoutID = append(withoutID, failures.Match{Subscriber: c.Subscriber, ID: c.Example})
		}
	}
	if withoutID == nil {
		return causes, nil
	}
	examples, err := h.store.List(ctx, failures.Filter{Messages: withoutID}, failures.ListOptions{Limit: len(withoutID)})
	for _, m := range examples.Messages { // one that has just been retried is missing
		i := slices.IndexFunc(causes, func(c cause) bool { return c.Subscriber == m.Subscriber && c.Example == m.ID })
		causes[i].Error = m.Error
	}
	return causes, err
}

// messageList is a page of messages, with the key and the start of the body of each.
type messageList struct {
	failures.Page
	Previews    []operator.Preview
	ShowsBodies bool
}

type (
	pageReader    func(context.Context, failures.Filter, failures.ListOptions) (failures.Page, error)
	previewReader func(context.Context, *pgxpool.Pool, string, []failures.Summary) ([]operator.Preview, error)
)

// messages returns a route that pages through the result of read.
func (h *Handler) messages(title string, read pageReader, readPreviews previewReader) route {
	return route{search: true, get: filtered(func(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
		list, err := read(r.Context(), f, failures.ListOptions{Limit: pageSize, After: failures.Cursor(r.URL.Query().Get("after"))})
		if err != nil {
			return err
		}
		if query := r.URL.Query(); len(list.Messages) == 0 && query.Get("after") != "" { // earlier pages may still have rows
			query.Del("after")
			return redirect(w, strings.TrimSuffix(routeOf(r)+"?"+query.Encode(), "?"))
		}
		previews, err := readPreviews(r.Context(), h.pool, h.cfg.Schema, list.Messages)
		if err != nil {
			return err
		}
		data := messageList{Page: list, Previews: previews, ShowsBodies: h.cfg.FormatBody == nil}
		return h.render(w, r, page{Template: "messages", Title: title, Tab: "failed", Data: data})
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
