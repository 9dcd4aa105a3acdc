package ui

import (
	"errors"
	"net/http"
	"strings"

	"github.com/ackafter/ackafter/internal/operator"
)

func (h *Handler) confirmCancel(w http.ResponseWriter, r *http.Request) error {
	timers, err := operator.ReadTimers(r.Context(), h.pool, h.cfg.Schema, r.URL.Query().Get("id"))
	if err != nil {
		return err
	}
	return h.render(w, r, page{Template: "cancel", Title: "Cancel an event", Tab: "Outbox", Data: timers})
}

func (h *Handler) cancel(w http.ResponseWriter, r *http.Request) error {
	note := strings.TrimSpace(r.PostForm.Get("note"))
	if note == "" {
		return badRequest(errors.New("enter a reason for the history"))
	}
	if err := operator.CancelEvent(r.Context(), h.pool, h.cfg.Schema, r.URL.Query().Get("id"), r.PostForm.Get("timers"), h.actor(r), note); err != nil {
		return err
	}
	return redirect(w, withParameter(backOr(r, "outbox"), "canceled", "1"))
}
