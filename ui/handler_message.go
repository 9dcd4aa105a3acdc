package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

func (h *Handler) messageNotFound(ctx context.Context, subscriber, id string, hints ...string) error {
	paragraphs := append([]string{operator.WhyUnknown(ctx, h.pool, h.cfg.Schema, subscriber, id)}, hints...)
	return &httpError{http.StatusNotFound, "No message has the ID “" + plaintext.Short(id, 100) + "”", strings.Join(paragraphs, "\n\n")}
}

func (h *Handler) find(w http.ResponseWriter, r *http.Request) error {
	id := operator.ResolveID(r.Context(), h.store, r.URL.Query().Get("id"))
	found, err := h.store.Find(r.Context(), id)
	bare := strings.Trim(id, " \t\r\n\"'")
	if len(found) == 0 && bare != id { // pasted from a log with quotes or spaces
		found, err = h.store.Find(r.Context(), bare)
	}
	var warnings []string
	if len(found) == 0 { // not a message ID, but perhaps a key or an operation ID
		trace, traceErr := operator.ReadMatches(r.Context(), h.pool, h.cfg.Schema, id, 1)
		if traceErr == nil && !trace.IsEmpty() {
			return h.renderTrace(w, r, id, trace)
		}
		err = cmp.Or(err, traceErr)
		warnings = append(trace.Warnings, operator.NotTraced)
	}
	switch {
	case err != nil:
		return err
	case len(found) == 0:
		return h.messageNotFound(r.Context(), "", bare, warnings...)
	case len(found) == 1:
		return redirect(w, link("message", nil, "subscriber", found[0].Subscriber, "id", found[0].ID))
	}
	records := make([]failures.Record, len(found))
	for i, m := range found {
		records[i], err = h.store.Lookup(r.Context(), m.Subscriber, m.ID)
		if err != nil {
			return err
		}
		records[i].Message, records[i].Original, records[i].EditedBody = nil, nil, nil // one body at a time in memory
	}
	return h.render(w, r, page{Template: "found", Title: id, Data: records})
}

// followsRetry reports whether a page is shown after a retry, with or without an edit.
func followsRetry(query url.Values) bool { return query.Has(retriedAt) }

// messageView is the data of the page of a message.
type messageView struct {
	Record         failures.Record
	Discarded      bool
	Body, Original bodyView
	Copies         []operator.Copy
	CopyWarning    string
	Draft          *draft
	Editing        bool // the form for Draft is open, with Note
	Note           string
	StepsWarning   string
	OpenSteps      []operator.OpenStep
	Uncertain      bool // only the resolution of an open step lets the message continue
	Retried        bool // a step is open, and a worker is going to reach it again
	Resolved       bool // the message has stopped at an uncertain step, and none of its steps is open now
	MaxAttempts    int  // zero if it is unknown
	Place          operator.Place
	Outcome        *outcome // nil unless the page follows a retry
}

func (h *Handler) lookup(r *http.Request) (failures.Record, error) {
	query := r.URL.Query()
	if followsRetry(query) { // a dead letter leaves no trace, which is an outcome too
		return h.lookUpRetried(r.Context(), query.Get("subscriber"), query.Get("id"))
	}
	record, err := h.store.Lookup(r.Context(), query.Get("subscriber"), query.Get("id"))
	if err == nil && record.State == failures.StateUnknown && len(record.Actions) == 0 {
		err = h.messageNotFound(r.Context(), record.Subscriber, record.ID)
	}
	return record, err
}

func (h *Handler) viewOf(ctx context.Context, record failures.Record) (data messageView, err error) {
	data = messageView{
		Record:    record,
		Discarded: wasDiscarded(record),
		Body:      newBodyView(record.EditedBody),
		Original:  newBodyView(record.Original),
	}
	if m := record.Message; m != nil {
		data.Body = h.format(ctx, m)
		data.Draft = newDraft(m.Body)
		data.StepsWarning = operator.StepsWarning(ctx, h.store, operator.Only(m))
	}
	if record.State != failures.StateUnknown {
		data.Copies, err = operator.Copies(ctx, h.pool, h.cfg.Schema, failures.Match{Subscriber: record.Subscriber, ID: record.ID})
	}
	if err != nil || record.State != failures.StateSetAside {
		return data, err
	}
	data.CopyWarning = operator.CopyWarning(data.Copies)
	if record.Message.ForGood() {
		data.OpenSteps = operator.UnsettledStepsOf(record)
	}
	data.Retried = len(operator.OpenStepsOf(record)) > 0 && !record.Message.ForGood()
	data.Uncertain = len(operator.OpenStepsOf(record)) > 0 && record.Message.ForGood() && !operator.InputHasChanged(record)
	data.MaxAttempts = operator.MaxAttempts(ctx, h.pool, h.cfg.Schema, record.Subscriber)
	data.Resolved = operator.StepWasResolved(record)
	data.Place, err = operator.PlaceOf(ctx, h.pool, h.cfg.Schema, record.Message)
	return data, err
}

func (h *Handler) message(w http.ResponseWriter, r *http.Request) error {
	record, err := h.lookup(r)
	if err != nil {
		return err
	}
	data, err := h.viewOf(r.Context(), record)
	if err != nil {
		return err
	}
	p := page{Template: "message", Title: record.ID, Data: &data}
	if followsRetry(r.URL.Query()) {
		watch, err := h.watchRetry(r.Context(), r.URL.Query())
		if err != nil {
			return err
		}
		o := watch.outcomeOf(record, data.Place)
		data.Outcome = &o
		p.Interval = watch.refreshInterval(o)
		p.Level = level{Name: o.Title}
	}
	return h.render(w, r, p)
}

func (h *Handler) download(w http.ResponseWriter, r *http.Request) error {
	record, err := h.lookup(r)
	if err != nil {
		return err
	}
	var body []byte
	switch {
	case r.URL.Query().Has("original") && record.Edited:
		body = record.Original
	case record.Message != nil:
		body = record.Message.Body
	case record.EditedBody != nil:
		body = record.EditedBody
	default:
		return &httpError{http.StatusNotFound, "The body is not stored", "Bodies are kept only for messages that are set aside or discarded."}
	}
	attach(w, "body.bin", "application/octet-stream")
	_, _ = w.Write(body) // fails only if the client has disconnected
	return nil
}

// change retries, edits or discards a message, unless its body changed after the form was rendered.
func (h *Handler) change(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	store := h.store.As(h.actor(r))
	m, err := store.Get(ctx, r.URL.Query().Get("subscriber"), r.URL.Query().Get("id"))
	if err != nil {
		return err
	}
	now, err := operator.Now(ctx, h.pool)
	if err != nil {
		return err
	}
	store = store.IfRevision(m.Revision()) // an edit may commit between Get and the change
	action := r.PostForm.Get("action")
	note := strings.TrimSpace(r.PostForm.Get("note"))
	switch {
	case r.PostForm.Get("revision") != m.Revision():
		return failures.ErrChanged
	case !pgtext.Valid(note), action == "discard" && note == "":
		return badRequest(errors.New("enter a reason as plain text for the history"))
	case action == resumeEdit:
		return h.resumeEdit(w, r, note)
	case action == "retry":
		err = h.retry(r, store, m)
	case action == "discard":
		if err := h.confirmSteps(r, operator.Only(m)); err != nil {
			return err
		}
		err = store.Discard(ctx, m.Subscriber, m.ID, note)
	case action == "edit" && r.PostForm.Has("body"):
		err = h.edit(r, store, m, note)
	default:
		return badRequest(errors.New("the action must be retry, discard, or edit with a body"))
	}
	if err != nil {
		return err
	}
	next := link("message", nil, "subscriber", m.Subscriber, "id", m.ID, "done", action, backParameter, cameFrom(r))
	if action != "discard" {
		next += "&" + retriedQuery(now).Encode()
	}
	return redirect(w, next)
}

func (h *Handler) retry(r *http.Request, store *failures.Store, m *failures.Message) error {
	if err := h.confirmCopyOf(r, m); err != nil {
		return err
	}
	return store.Retry(r.Context(), m.Subscriber, m.ID)
}

func (h *Handler) confirmCopyOf(r *http.Request, m *failures.Message) error {
	warning, err := operator.ReadCopyWarning(r.Context(), h.pool, h.cfg.Schema, failures.Match{Subscriber: m.Subscriber, ID: m.ID})
	return cmp.Or(err, confirmCopy(r, warning))
}

// confirmCopy fails if there is a warning about a copy, and the form has not shown one. The copy may have taken
// effect after the form was rendered.
func confirmCopy(r *http.Request, warning string) error {
	if warning == "" || r.PostForm.Get("despite-copy") == "true" {
		return nil
	}
	return &httpError{http.StatusConflict, "A copy has taken effect", warning + "\n\n" + unchanged + " Go back, and review the copy."}
}

// resumeEdit is the action of the button that leads from an invalidDraftError back to the form.
const resumeEdit = "resume-edit"

// invalidDraftError means that the operator can correct the submitted body.
type invalidDraftError struct{ *httpError }

func (e invalidDraftError) Unwrap() error { return e.httpError }

// resumeEdit shows a message with the body and the note that were rejected. It changes nothing.
func (h *Handler) resumeEdit(w http.ResponseWriter, r *http.Request, note string) error {
	record, err := h.lookup(r)
	if err != nil {
		return err
	}
	data, err := h.viewOf(r.Context(), record)
	if err != nil {
		return err
	}
	if data.Draft != nil {
		data.Draft.Text = r.PostForm.Get("body")
		data.Editing = true
		data.Note = note
	}
	return h.render(w, r, page{Template: "message", Title: record.ID, Data: &data})
}

func (h *Handler) edit(r *http.Request, store *failures.Store, m *failures.Message, note string) error {
	body, err := parseDraft(m.Body, r.PostForm.Get("body"))
	if err != nil {
		return invalidDraftError{badRequest(err)}
	}
	if err := h.confirmSteps(r, operator.Only(m)); err != nil {
		return err
	}
	if err := h.confirmCopyOf(r, m); err != nil {
		return err
	}
	return store.EditAndRetry(r.Context(), m.Subscriber, m.ID, failures.Edit{Body: body, Note: note})
}

// confirmSteps requires the checkbox despite-steps if a message of f has a step that may be in effect, or if that cannot be
// checked. A retry may have run the step after the form was rendered.
func (h *Handler) confirmSteps(r *http.Request, f failures.Filter) error {
	if r.PostForm.Get("despite-steps") == "true" {
		return nil
	}
	warning := operator.StepsWarning(r.Context(), h.store, f)
	if warning == "" {
		return nil
	}
	return &httpError{http.StatusConflict, "The steps need a confirmation",
		warning + "\n\nNothing was changed, because " + operator.StepsRisk + ". Reload the page, and confirm the steps."}
}

func (h *Handler) format(ctx context.Context, m *failures.Message) bodyView {
	text, err := h.callFormatBody(ctx, m)
	if err == nil && text != "" {
		return newBodyView([]byte(text))
	}
	shown := newBodyView(m.Body)
	if err != nil {
		shown.Remark = fmt.Sprintf("The body could not be decoded: %v. %s", err, shown.Remark)
	}
	return shown
}

// callFormatBody recovers from panics, since failed messages often have malformed bodies.
func (h *Handler) callFormatBody(ctx context.Context, m *failures.Message) (text string, err error) {
	if h.cfg.FormatBody == nil {
		return "", nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return h.cfg.FormatBody(ctx, m)
}
