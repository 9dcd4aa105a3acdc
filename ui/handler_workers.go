package ui

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/status"
	"github.com/ackafter/ackafter/workers"
)

// confirmTimeout is how long a pause or resume waits for the workers before it shows their state.
const confirmTimeout = 5 * time.Second

// maxWorkerRows limits the rows per subscriber on the page that lists all of them.
const maxWorkerRows = 50

// workerList is one table of the page of workers.
type workerList struct {
	*status.Subscriber
	Rows    []status.Worker
	Omitted int
}

func (h *Handler) workers(w http.ResponseWriter, r *http.Request) error {
	s, err := status.Read(r.Context(), h.pool, h.cfg.Schema)
	if err != nil {
		return err
	}
	only := r.URL.Query().Get("subscriber")
	var lists []workerList
	for _, sub := range s.All() {
		switch only {
		case sub.Name:
			lists = append(lists, workerList{Subscriber: sub, Rows: sub.Workers})
		case "":
			shown := min(len(sub.Workers), maxWorkerRows)
			lists = append(lists, workerList{sub, sub.Workers[:shown], len(sub.Workers) - shown})
		}
	}
	if only != "" && len(lists) == 0 {
		return unknownSubscriber()
	}
	return h.render(w, r, page{
		Template: "workers",
		Title:    "Workers",
		Tab:      "workers",
		Level:    levelOf(s),
		Data: struct {
			Status *status.Status
			Lists  []workerList
		}{s, lists},
	})
}

func unknownSubscriber() error {
	return &httpError{http.StatusNotFound, "Unknown subscriber", "The overview lists the known subscribers and destinations."}
}

// controlForm shows the form that pauses, resumes or retires a subscriber. It has its own page, which
// does not refresh.
func (h *Handler) controlForm(w http.ResponseWriter, r *http.Request) error {
	s, err := status.Read(r.Context(), h.pool, h.cfg.Schema)
	if err != nil {
		return err
	}
	sub := s.Find(r.URL.Query().Get("subscriber"))
	if sub == nil {
		return unknownSubscriber()
	}
	action := strings.TrimPrefix(r.URL.Path, "/")
	return h.render(w, r, page{Template: "control", Title: strings.ToUpper(action[:1]) + action[1:], Tab: "workers", Data: sub})
}

// control returns the route for one of the actions of controlForm.
func (h *Handler) control(action string) route {
	return route{
		get: h.controlForm,
		post: func(w http.ResponseWriter, r *http.Request) error {
			target := workers.Target{Subscriber: r.URL.Query().Get("subscriber"), Topic: strings.TrimSpace(r.FormValue("topic"))}
			if err := h.applyControl(r, action, target); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(r.Context(), confirmTimeout)
			defer cancel()
			responses, _ := h.workerControl.Wait(ctx, target) // the next page shows which workers have obeyed
			if len(responses) == 0 {
				return redirect(w, "workers")
			}
			return redirect(w, link("workers", nil, "subscriber", target.Subscriber))
		},
	}
}

func (h *Handler) applyControl(r *http.Request, action string, target workers.Target) error {
	control := h.workerControl.As(h.actor(r))
	reason := r.PostForm.Get("reason")
	switch action {
	case "pause":
		return control.Pause(r.Context(), target, reason)
	case "resume":
		return control.Resume(r.Context(), target, reason)
	}
	return control.Retire(r.Context(), target.Subscriber, reason)
}
