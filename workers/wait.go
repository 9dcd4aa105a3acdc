package workers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackafter/ackafter/internal/operator/status"
	"github.com/ackafter/ackafter/internal/postgres/pgrole"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// Worker is a running worker's response to a pause or its end.
type Worker struct {
	Host string `json:"host"`
	PID  int    `json:"pid"`
	// Version is the version or revision of its program, or empty if the build recorded none.
	Version string `json:"version"`
	// Obeyed reports whether the worker has applied the latest Pause or Resume of the target.
	Obeyed bool `json:"obeyed"`
	// Busy reports that the whole subscriber is paused, but a handler that began earlier is still running.
	Busy bool `json:"busy"`
}

// Wait returns the running workers of t once all have Obeyed and none is Busy. If ctx is done first, it
// returns their latest responses along with ctx's error. Workers that send no heartbeats are not listed,
// so an empty result does not show that nothing is running.
func (c *Control) Wait(ctx context.Context, t Target) ([]Worker, error) {
	var latest []Worker
	for {
		s, err := status.ReadWorkers(ctx, c.pool, c.schema)
		if ctx.Err() != nil {
			return latest, ctx.Err()
		}
		if err != nil {
			return latest, fmt.Errorf("workers: %w", err)
		}
		if slices.Contains(s.Unreadable, "workers") {
			return nil, fmt.Errorf("workers: %w: grant it select on workers", pgrole.ErrPrivileges)
		}
		latest = responses(s.Find(t.Subscriber), t.Topic)
		if !slices.ContainsFunc(latest, func(w Worker) bool { return !w.Obeyed || w.Busy }) {
			return latest, nil
		}
		syncutil.Sleep(ctx, pollInterval)
	}
}

const pollInterval = 200 * time.Millisecond

func responses(sub *status.Subscriber, topic string) []Worker {
	all := []Worker{}
	if sub == nil {
		return all
	}
	var paused []string // sorted, like a worker's list
	for _, p := range sub.Pauses {
		paused = append(paused, p.Topic)
	}
	for _, w := range sub.Workers[:sub.Running] {
		obeyed := w.Obeying(topic) == slices.Contains(paused, topic)
		if topic == "" {
			obeyed = slices.Equal(w.Obeys, paused)
		}
		all = append(all, Worker{Host: w.Host, PID: w.PID, Version: w.Version, Obeyed: obeyed, Busy: w.Obeying("") && w.Longest != nil})
	}
	return all
}
