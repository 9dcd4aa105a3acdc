package ui

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/status"
)

// confirmation is the data of the page that precedes a bulk discard or restore.
type confirmation struct {
	Verb            string
	Messages        int64
	Counts          []failures.Count
	Filter          failures.Filter
	Action, Warning string
}

// rowValue identifies a message in a checkbox. It is escaped because forms alter line breaks.
func rowValue(subscriber, id string) string {
	return url.QueryEscape(subscriber) + "/" + url.QueryEscape(id)
}

// selection returns the filter in the URL, narrowed to the checked rows if the form has any.
func selection(r *http.Request) (failures.Filter, error) {
	f, err := operator.Filter(r.URL.Query(), time.Now())
	if err := errors.Join(err, r.ParseForm()); err != nil {
		return f, badRequest(err)
	}
	if r.Form.Has("selected") {
		f.Messages = []failures.Match{} // no checked row selects nothing
	}
	for _, value := range r.Form["row"] {
		subscriber, id, _ := strings.Cut(value, "/")
		subscriber, _ = url.QueryUnescape(subscriber) // empty after an error
		id, _ = url.QueryUnescape(id)
		if subscriber == "" || id == "" || !pgtext.Valid(subscriber) || !pgtext.Valid(id) {
			return f, badRequest(errors.New("a selected row is malformed: select the messages again"))
		}
		f.Messages = append(f.Messages, failures.Match{Subscriber: subscriber, ID: id})
	}
	return f, nil
}

// newConfirmation fixes the times of the selection, so that confirming it affects no later messages.
func (h *Handler) newConfirmation(r *http.Request, verb string) (confirmation, error) {
	f, err := selection(r)
	if err != nil {
		return confirmation{}, err
	}
	now, err := operator.Now(r.Context(), h.pool)
	if f.FailedBefore.IsZero() || now.Before(f.FailedBefore) {
		f.FailedBefore = now
	}
	action := link(strings.ToLower(verb)+"-all", r.URL.Query(),
		"since", f.FailedSince.Format(time.RFC3339Nano), "before", f.FailedBefore.Format(time.RFC3339Nano))
	return confirmation{Verb: verb, Filter: f, Action: action}, err
}

func (h *Handler) confirmDiscardAll(w http.ResponseWriter, r *http.Request) error {
	c, err := h.newConfirmation(r, "Discard")
	if err == nil {
		c.Counts, err = h.store.Count(r.Context(), c.Filter)
	}
	c.Messages, err = operator.Total(c.Counts, err)
	if err != nil {
		return err
	}
	c.Warning = operator.StepsWarning(r.Context(), h.store, c.Filter)
	return h.render(w, r, page{Template: "discard", Title: "Discard messages", Tab: "failed", Data: c})
}

func (h *Handler) confirmRestoreAll(w http.ResponseWriter, r *http.Request) error {
	c, err := h.newConfirmation(r, "Restore")
	if err == nil {
		c.Counts, err = h.store.CountDiscarded(r.Context(), c.Filter)
	}
	c.Messages, err = operator.Total(c.Counts, err)
	if err != nil {
		return err
	}
	return h.render(w, r, page{Template: "discard", Title: "Restore messages", Tab: "failed", Data: c})
}

func (h *Handler) discardAll(w http.ResponseWriter, r *http.Request) error {
	f, err := selection(r)
	if err != nil {
		return err
	}
	note := strings.TrimSpace(r.PostForm.Get("note"))
	if note == "" || !pgtext.Valid(note) {
		return badRequest(errors.New("enter a reason as plain text for the history"))
	}
	n, err := h.store.As(h.actor(r)).DiscardAll(r.Context(), f, note)
	return reportChange(w, "discarded", n, err)
}

func (h *Handler) restoreAll(w http.ResponseWriter, r *http.Request) error {
	f, err := selection(r)
	if err != nil {
		return err
	}
	n, err := h.store.As(h.actor(r)).RestoreAll(r.Context(), f)
	return reportChange(w, "restored", n, err)
}

func reportChange(w http.ResponseWriter, changed string, n int64, err error) error {
	switch {
	case err == nil:
		return redirect(w, link("./", nil, changed, strconv.FormatInt(n, 10)))
	case n == 0:
		return err
	}
	return &httpError{http.StatusServiceUnavailable, "The change was interrupted",
		fmt.Sprintf("%s messages were %s. Repeat the action for the rest.\n\n%v", status.Number(n), changed, err)}
}
