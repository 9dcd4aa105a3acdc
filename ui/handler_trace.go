package ui

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/ackafter/ackafter/internal/operator"
)

func (h *Handler) trace(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query().Get("q")
	n, _ := strconv.Atoi(cmp.Or(r.URL.Query().Get("page"), "1")) // ReadMatches rejects the result of an error
	found, err := operator.ReadMatches(r.Context(), h.pool, h.cfg.Schema, query, n)
	if err != nil {
		return err
	}
	return h.renderTrace(w, r, query, found)
}

func (h *Handler) renderTrace(w http.ResponseWriter, r *http.Request, query string, found operator.Trace) error {
	p := page{
		Template: "trace",
		Title:    query,
		Data: struct {
			operator.Trace
			None string
		}{found, operator.NotTraced},
	}
	if found.IsEmpty() && !r.URL.Query().Has("canceled") { // the role may be unable to read the cancellation
		p.Status = http.StatusNotFound
	}
	return h.render(w, r, p)
}

// tone returns the CSS class for the outcome of a timeline entry or the state of a step.
func tone(outcome string) string {
	switch outcome {
	case "committed", "received", "published", "processed", "done":
		return "processed"
	case "set aside", "retrying", "outcome unknown", "started", "undoing":
		return "set_aside"
	case "failed", "refused", "mismatch", "dead letter":
		return "failed"
	}
	return ""
}
