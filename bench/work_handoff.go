package main

import "context"

// handoff moves messages from the broker into a library that stores them and runs them later, as River
// and DBOS do. A message is acknowledged once it is stored, but counts only when its effect is committed.
type handoff struct {
	work *work
	// running has an element for each stored message whose effect is not committed. Its capacity acts
	// like a prefetch count, so that storing and running overlap throughout a turn.
	running chan struct{}
}

func newHandoff(w *work, window int) *handoff {
	return &handoff{work: w, running: make(chan struct{}, window)}
}

// run calls store with each batch of deliveries until ctx is canceled.
func (h *handoff) run(ctx context.Context, b broker, store func(context.Context, []order) error) error {
	handle := func(ctx context.Context, ds []delivery) (err error) {
		batch := make([]order, len(ds))
		for i, d := range ds {
			batch[i], err = decode(d.body)
			if err != nil {
				return err
			}
			select {
			case h.running <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return store(ctx, batch)
	}
	return h.work.readFeed(ctx, b, handle, func(int) {})
}

// committed records the effect of one message.
func (h *handoff) committed() {
	<-h.running
	h.work.meter.add(1)
}
