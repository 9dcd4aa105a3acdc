package ui

import (
	"net/http"

	"github.com/ackafter/ackafter/internal/operator/status"
)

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
