package kafka

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ackafter/ackafter/brokers/internal/brokerlog"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/consumer"
)

// healthTracker holds the state behind Source.Health and logs each change once. It is safe for
// concurrent use.
type healthTracker struct {
	log   *slog.Logger
	group string

	mu       sync.Mutex
	cause    error     // why the source is not a member; nil while it is
	since    time.Time // when the membership was lost
	joins    brokerlog.Series
	failures map[string]failure
	assigned []*partitionReader
	stalled  map[string]bool // partitions that were logged as stalled
	foreign  *foreignMember
	runner   func() consumer.Health // Plan.Health; nil without a runner
}

// failure is an ongoing error of a partition, a topic or the committer.
type failure struct {
	err    error
	since  time.Time
	series brokerlog.Series
}

// Keys of healthTracker.failures, besides partitions and topics.
const (
	commitsKey   = "commit"
	heartbeatKey = "heartbeat"
)

// activity describes a key of healthTracker.failures for the log.
func activity(name string) string {
	switch name {
	case commitsKey:
		return "commit offsets"
	case heartbeatKey:
		return "send heartbeats"
	}
	return "read " + name
}

func newHealthTracker(c Config) *healthTracker {
	return &healthTracker{
		group:    c.Group,
		cause:    errNotRunning,
		stalled:  map[string]bool{},
		failures: map[string]failure{},
		log:      c.Logger.With("messaging.system", "kafka", "messaging.consumer.group.name", c.Group),
	}
}

// setUnassigned records a normal state without partitions: errNotRunning or errJoining.
func (h *healthTracker) setUnassigned(cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cause == nil || cause == errNotRunning || h.cause == errNotRunning {
		h.since = time.Now()
	}
	h.cause = cause
	h.assigned = nil
	clear(h.failures)
	clear(h.stalled)
	if cause == errNotRunning {
		h.foreign = nil
	}
}

// setForeignMember records a member that uses another client library, or nil for none.
func (h *healthTracker) setForeignMember(f *foreignMember) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case f != nil && (h.foreign == nil || *f != *h.foreign):
		h.log.Warn("a member of another client is in the group", "error", f.err(h.group))
	case f == nil && h.foreign != nil:
		h.log.Info("the member of another client has left the group")
	}
	h.foreign = f
}

func (h *healthTracker) setRunner(health func() consumer.Health) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runner = health
}

// updatePauses marks the partitions whose topics were given to Runner.Pause.
func (h *healthTracker) updatePauses() {
	h.mu.Lock()
	runner := h.runner
	assigned := h.assigned
	h.mu.Unlock()
	if runner == nil {
		return
	}
	paused := runner().PausedTopics // without the lock, because the runner calls health
	for _, p := range assigned {
		p.setPaused(slices.Contains(paused, p.topic))
	}
}

// logStalls logs the partitions that stalled or resumed since the last call.
func (h *healthTracker) logStalls(limit time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.assigned {
		err := p.stallError(limit)
		switch {
		case err != nil && !h.stalled[p.name]:
			h.log.Warn(p.name+" is stalled", "error", err)
		case err == nil && h.stalled[p.name]:
			h.log.Info(p.name + " is no longer stalled")
		}
		h.stalled[p.name] = err != nil
	}
}

// joinFailed records a failed join.
func (h *healthTracker) joinFailed(cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cause = cause
	isNews := h.joins.Add(isConfigError(cause))
	if isNews {
		h.log.Warn("not a member of the group; joining again", "error", cause)
	}
}

// setAssigned records a successful join.
func (h *healthTracker) setAssigned(generation int32, ps []*partitionReader) {
	names := make([]string, len(ps))
	for i, p := range ps {
		names[i] = p.name
	}
	slices.Sort(names)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.log.Info("partitions assigned", "generation", generation, "partitions", strings.Join(names, " "))
	h.cause = nil
	h.joins = brokerlog.Series{}
	h.assigned = ps
}

// recordFailure records an error under name.
func (h *healthTracker) recordFailure(name string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, known := h.failures[name]
	if !known {
		f.since = time.Now()
	}
	isNews := f.series.Add(isConfigError(err))
	if isNews {
		h.log.Warn("cannot "+activity(name)+"; trying again", "error", err)
	}
	f.err = err
	h.failures[name] = f
}

// recordSuccess clears the error under name, if any, and logs the recovery.
func (h *healthTracker) recordSuccess(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f, known := h.failures[name]; known {
		h.log.Info("can "+activity(name)+" again", "after", time.Since(f.since).Round(time.Millisecond).String())
		delete(h.failures, name)
	}
}

// clearFailure removes the error of a revoked partition without logging a recovery.
func (h *healthTracker) clearFailure(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.failures, name)
}

// record records the result of an attempt under name.
func (h *healthTracker) record(name string, err error) {
	if err != nil {
		h.recordFailure(name, err)
	} else {
		h.recordSuccess(name)
	}
}

// recordTopic records whether a topic is available. A missing one may have no reader to report it.
func (h *healthTracker) recordTopic(t wire.Topic) { h.record("topic "+t.Name, t.Err) }

func (h *healthTracker) recordHeartbeat(err error) { h.record(heartbeatKey, err) }

// recordCommit records the result of a commit. Being fenced by a rebalance is not a failure.
func (h *healthTracker) recordCommit(err error) {
	switch {
	case err == nil:
		h.recordSuccess(commitsKey)
	case isFenced(err):
		h.log.Debug("a commit was rejected during a rebalance", "error", err)
	default:
		h.recordFailure(commitsKey, err)
	}
}

// health implements Source.Health.
func (h *healthTracker) health(stall time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cause == errNotRunning {
		return h.cause
	}
	if h.cause != nil {
		return fmt.Errorf("%w (group %q, since %s)", h.cause, h.group, h.since.Format(time.RFC3339))
	}
	if names := slices.Sorted(maps.Keys(h.failures)); len(names) > 0 {
		// A missing topic comes first: it is why its partitions fail.
		name := names[max(0, slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "topic ") }))]
		f := h.failures[name]
		return fmt.Errorf("kafka: %s has been failing since %s: %w (%d such failures)", name, f.since.Format(time.RFC3339), f.err, len(h.failures))
	}
	for _, p := range h.assigned {
		if err := p.stallError(stall); err != nil {
			return err
		}
	}
	if h.foreign != nil {
		return h.foreign.err(h.group)
	}
	return nil
}

func (h *healthTracker) partitions(stall time.Duration) []PartitionHealth {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := make([]PartitionHealth, len(h.assigned))
	for i, p := range h.assigned {
		all[i] = p.health()
		if err := cmp.Or(h.failures[p.name].err, p.stallError(stall)); err != nil {
			all[i].Reason = err.Error()
		}
	}
	slices.SortFunc(all, func(a, b PartitionHealth) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), a.Partition-b.Partition)
	})
	return all
}
