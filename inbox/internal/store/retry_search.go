package store

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pgtext"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// search replaces the plan with the messages that are due, unless another poller has just done so, or the
// skipped messages can be offered again. Usually no message is due, which a cheap poll shows.
func (s *retrySession) search(ctx context.Context) error {
	s.plan.searching.Lock()
	defer s.plan.searching.Unlock()
	if !s.plan.outdated() {
		return nil
	}
	reused := s.plan.reuseSkipped()
	if reused {
		return nil
	}
	began := time.Now()
	chains, err := s.listChains(ctx)
	if err != nil {
		return err
	}
	ahead, err := s.listAhead(ctx)
	if err != nil {
		return err
	}
	s.plan.replace(append(chains, ahead...), time.Since(began))
	return nil
}

// listChains polls, and runs searchSQL if any message is due. If that is likely, both share a round trip.
func (s *retrySession) listChains(ctx context.Context) ([]*chain, error) {
	var anyDue bool
	var found searchResult
	p := pipeline.New()
	s.addPoll(p, &anyDue)
	if !s.plan.hasSkipped() {
		if err := s.send(ctx, p); err != nil || !anyDue {
			return nil, err
		}
		p = pipeline.New()
	}
	s.addSearch(ctx, p, &found)
	err := s.send(ctx, p)
	return found.chains, err
}

// addPoll adds pollSQL. It sets anyDue, and records what else that statement returns.
func (s *retrySession) addPoll(p *pipeline.Pipeline, anyDue *bool) {
	p.Add(s.in.sql.poll, s.subscriber, s.plan.floor, s.in.expand("{failed}")).OnRow = func(values [][]byte) {
		due, nextFloor, hasPositions, mayHaveFault := values[0], values[1], values[2], values[3]
		*anyDue = isTrue(due)
		s.state.hasPositions.Store(isTrue(hasPositions))
		s.state.sweeper.wanted.Store(isTrue(mayHaveFault))
		if s.poller.OnCount != nil { // only a runner polls often enough to need a floor, and its scans reset it
			s.plan.floor = slices.Clone(nextFloor)
		}
	}
}

// addSearch adds searchSQL.
func (s *retrySession) addSearch(ctx context.Context, p *pipeline.Pipeline, found *searchResult) {
	reservedKeys, rolledBack := s.plan.exclusions()
	p.Add(s.expand(searchSettingsSQL))
	query := p.Add(s.expand(searchSQL), s.subscriber, s.plan.floor, s.pausedTopics(), reservedKeys, rolledBack, strconv.FormatBool(s.poller.KeepOrder))
	query.Unprepared = true // the best plan depends on the size of the table
	query.OnRow = found.addRow
}

// pausedTopics returns the topics that the runner has paused, in the form in which they are stored.
func (s *retrySession) pausedTopics() []string {
	topics := []string{} // not a null array
	for _, topic := range s.limits.PausedTopics {
		topics = append(topics, pgtext.Sanitize(topic))
	}
	return topics
}

// searchResult builds chains from the rows of searchSQL.
type searchResult struct {
	chains []*chain
	ended  bool // the last chain has met a row that is not ready, which its later rows must not overtake
}

func (r *searchResult) addRow(values [][]byte) {
	key := string(values[0])
	reason := consumer.Reason(values[3])
	ready := isTrue(values[4])
	row := plannedRow{
		id:         string(values[1]),
		size:       intOf(values[2]),
		reason:     reason,
		needsLease: isTrue(values[5]),
		mayFail:    reason == consumer.ReasonWaiting,
	}
	if !r.continuesChain(key) {
		r.chains = append(r.chains, &chain{key: key})
		r.ended = false
	}
	r.ended = r.ended || !ready
	if !r.ended {
		last := r.chains[len(r.chains)-1]
		last.rows = append(last.rows, row)
	}
}

// continuesChain reports whether a row with the given key belongs to the last chain.
func (r *searchResult) continuesChain(key string) bool {
	if key == "" || len(r.chains) == 0 {
		return false
	}
	return r.chains[len(r.chains)-1].key == key
}
