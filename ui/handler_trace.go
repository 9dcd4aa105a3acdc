package ui

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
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

// traceView is the data of a timeline.
type traceView struct {
	operator.Trace
	None string
	// Skipping has the jobs whose name is the query, and that have skipped ticks. No other entry shows those.
	Skipping []status.Job
}

func (h *Handler) renderTrace(w http.ResponseWriter, r *http.Request, query string, found operator.Trace) error {
	view := traceView{Trace: found, None: operator.NotTraced}
	if s, err := status.ReadJobs(r.Context(), h.pool, h.cfg.Schema); err == nil { // the timeline is of use without them
		view.Skipping = slices.DeleteFunc(s.Jobs, func(j status.Job) bool { return j.Name != query || len(j.Skipped) == 0 })
	}
	p := page{Template: "trace", Title: query, Data: view}
	if found.IsEmpty() && len(view.Skipping) == 0 && !r.URL.Query().Has("canceled") { // the role may be unable to read the cancellation
		p.Status = http.StatusNotFound
	}
	return h.render(w, r, p)
}

// tone returns the CSS class for the outcome of a timeline entry or the state of a step.
func tone(outcome string) string {
	switch outcome {
	case "committed", "received", "published", "processed", "done", operator.StatePrepared, operator.StateNoCall:
		return "processed"
	case "set aside", "retrying", "outcome unknown", "started", "undoing", "paused", status.Held, status.HeldByStep:
		return "set_aside"
	case "failed", "refused", "mismatch", "dead letter", operator.StateGivenUp:
		return "failed"
	}
	return ""
}
