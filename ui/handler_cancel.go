package ui

import (
	"errors"
	"net/http"
	"strings"

	"github.com/ackafter/ackafter/internal/operator"
)

func (h *Handler) confirmCancel(w http.ResponseWriter, r *http.Request) error {
	return h.render(w, r, page{Template: "cancel", Title: "Cancel an event", Tab: "Outbox"})
}

func (h *Handler) cancel(w http.ResponseWriter, r *http.Request) error {
	note := strings.TrimSpace(r.PostForm.Get("note"))
	if note == "" {
		return badRequest(errors.New("enter a reason for the history"))
	}
	if err := operator.CancelEvent(r.Context(), h.pool, h.cfg.Schema, r.URL.Query().Get("id"), h.actor(r), note); err != nil {
		return err
	}
	if search := r.URL.Query().Get("q"); search != "" {
		return redirect(w, link("trace", nil, "q", search, "canceled", "1"))
	}
	return redirect(w, "outbox?canceled")
}
