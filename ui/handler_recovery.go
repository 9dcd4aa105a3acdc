package ui

import (
	"context"
	"net/http"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
)

// recoveryView is the data of the page of a recovery.
type recoveryView struct {
	Status *status.Status
	// Finding has the next action. It is zero unless a recovery is open.
	Finding status.Finding
	// Page shows what that action concerns.
	Page span
	// Rewinds is read only if the action concerns them.
	Rewinds []section
}

func (h *Handler) recovery(w http.ResponseWriter, r *http.Request) error {
	s, err := status.Read(r.Context(), h.pool, h.cfg.Schema)
	if err != nil {
		return err
	}
	view := recoveryView{Status: s}
	if s.Recovery != nil {
		view.Finding = s.RecoveryFinding()
		view.Page = pageOfAction(s.Recovery.Action)
		view.Rewinds, err = h.rewindsOf(r.Context(), s.Recovery)
	}
	if err != nil {
		return err
	}
	return h.render(w, r, page{Template: "recovery", Title: "Recovery", Tab: "overview", Level: levelOf(s), Data: view})
}

func (h *Handler) rewindsOf(ctx context.Context, recovery *status.Recovery) ([]section, error) {
	if recovery.Action != status.ActionRewind {
		return nil, nil
	}
	rewinds, err := operator.Rewinds(ctx, h.pool, h.cfg.Schema)
	return []section{{report: report{Anchor: "rewinds"}, Report: rewinds}}, err
}

func pageOfAction(action status.Action) span {
	switch action {
	case status.ActionStart, status.ActionUnblock:
		return span{Text: "Show the workers", Link: "workers"}
	case status.ActionRewind:
		return span{Text: "Show the rewinds", Link: "recovery#rewinds"}
	case status.ActionResolve:
		return span{Text: "Show the uncertain steps", Link: "requests#uncertain"}
	case status.ActionWait, status.ActionRetry:
		return span{Text: "Show the failed messages", Link: "messages"}
	}
	return span{Text: "Show what remains to be done", Link: "recovery"}
}
