package ui

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/workers/heartbeat"
	"github.com/ackafter/ackafter/workers"
)

// confirmTimeout is how long a pause or resume waits for the workers before it shows their state.
const confirmTimeout = 5 * time.Second

// maxPauseTextBytes limits a reason and a topic, which every worker reads with every heartbeat.
const maxPauseTextBytes = 1000

// controlView is the data of the form that pauses, resumes or retires a subscriber.
type controlView struct {
	*status.Subscriber
	Timers status.Count // that wait for it
	Topic  string
	Own    *heartbeat.Pause  // the pause of Topic, or of the whole subscriber; nil if there is none
	Others []heartbeat.Pause // the form leaves these unchanged
}

// controlForm shows one of those forms. It has its own page, which does not refresh.
func (h *Handler) controlForm(template, title string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		s, sub, err := h.findSubscriber(r)
		if err != nil {
			return err
		}
		view := controlView{Subscriber: sub, Timers: s.TimersOf(sub), Topic: r.URL.Query().Get("topic")}
		for _, p := range sub.Pauses {
			if p.Topic == view.Topic {
				view.Own = &p
			} else {
				view.Others = append(view.Others, p)
			}
		}
		return h.render(w, r, page{Template: template, Title: title, Tab: "workers", Data: view})
	}
}

func (h *Handler) findSubscriber(r *http.Request) (*status.Status, *status.Subscriber, error) {
	s, err := status.Read(r.Context(), h.pool, h.cfg.Schema)
	if err != nil {
		return nil, nil, err
	}
	sub := s.Find(r.URL.Query().Get("subscriber"))
	if sub == nil {
		return nil, nil, unknownSubscriber()
	}
	return s, sub, nil
}

func (h *Handler) pauseChange(r *http.Request, topic string) (operator.PauseChange, error) {
	c := operator.PauseChange{
		Subscriber: r.URL.Query().Get("subscriber"),
		Topic:      topic,
		Actor:      h.actor(r),
		Reason:     strings.TrimSpace(r.PostForm.Get("reason")),
	}
	for _, text := range []string{c.Subscriber, c.Topic, c.Reason} {
		if len(text) > maxPauseTextBytes || !pgtext.Valid(text) {
			return c, badRequest(fmt.Errorf("a topic or reason must be plain text of at most %d bytes", maxPauseTextBytes))
		}
	}
	return c, nil
}

func (h *Handler) addPause(w http.ResponseWriter, r *http.Request) error {
	c, err := h.pauseChange(r, strings.TrimSpace(r.FormValue("topic")))
	if err != nil {
		return err
	}
	_, sub, err := h.findSubscriber(r)
	switch {
	case err != nil:
		return err
	case c.Reason == "":
		return badRequest(errors.New("enter a reason, which other operators will see"))
	case sub.IsDestination() && c.Topic != "":
		return badRequest(errors.New("a destination can be paused only as a whole, without a topic"))
	}
	if err := c.Add(r.Context(), h.pool, h.cfg.Schema); err != nil {
		return err
	}
	return h.showResponses(w, r, workers.Target{Subscriber: c.Subscriber, Topic: c.Topic})
}

func (h *Handler) endPause(w http.ResponseWriter, r *http.Request) error {
	c, err := h.pauseChange(r, r.URL.Query().Get("topic"))
	if err != nil {
		return err
	}
	if err := c.End(r.Context(), h.pool, h.cfg.Schema, r.PostForm.Get("revision")); err != nil {
		return err
	}
	return h.showResponses(w, r, workers.Target{Subscriber: c.Subscriber, Topic: c.Topic})
}

func (h *Handler) retire(w http.ResponseWriter, r *http.Request) error {
	err := h.workerControl.As(h.actor(r)).Retire(r.Context(), r.URL.Query().Get("subscriber"), r.PostForm.Get("reason"))
	if err != nil {
		return err
	}
	return redirect(w, "workers")
}

// showResponses waits for the workers of target, and leads to the page that shows which of them have obeyed.
func (h *Handler) showResponses(w http.ResponseWriter, r *http.Request, target workers.Target) error {
	ctx, cancel := context.WithTimeout(r.Context(), confirmTimeout)
	defer cancel()
	next := "workers"
	if responses, _ := h.workerControl.Wait(ctx, target); len(responses) > 0 {
		next = link("workers", nil, "subscriber", target.Subscriber)
	}
	return redirect(w, withParameter(next, backParameter, cameFrom(r)))
}
