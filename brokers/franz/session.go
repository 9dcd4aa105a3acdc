package franz

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackafter/ackafter/brokers/internal/commitmeta"
	"github.com/ackafter/ackafter/brokers/internal/readahead"
	"github.com/ackafter/ackafter/brokers/push"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// session is the lifetime of one franz-go client. Its poll loop only distributes records and never
// blocks, so the partitions that a member keeps continue during a rebalance.
type session struct {
	settings    *settings
	streams     *push.Source
	demands     *demands
	memoryLimit *readahead.MemoryLimit
	health      *health
	starts      *startResolver
	fetchSize   *fetchSize

	client     *kgo.Client
	ready      chan struct{} // closed when client is set
	end        context.CancelCauseFunc
	joined     atomic.Bool
	commits    *committer
	rewindDue  atomic.Bool
	cancelPoll atomic.Pointer[context.CancelFunc]

	mu         sync.Mutex
	partitions map[partitionID]*partition
	finishPoll func() // interrupts the current poll, and waits until its records are distributed
}

func newSession(s *settings, streams *push.Source, ds *demands, h *health, starts *startResolver) *session {
	memoryLimit := readahead.New(readahead.Bytes)
	return &session{
		settings:    s,
		streams:     streams,
		demands:     ds,
		memoryLimit: memoryLimit,
		health:      h,
		starts:      starts,
		ready:       make(chan struct{}),
		fetchSize:   newFetchSize(s, memoryLimit),
		commits:     newCommitter(starts.keeper),
		partitions:  map[partitionID]*partition{},
		finishPoll:  func() {},
	}
}

// run consumes until ctx is canceled or s.end is called, and returns the cause.
func (s *session) run(ctx context.Context) (err error) {
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	ctx, s.end = context.WithCancelCause(ctx)
	defer s.end(nil)
	s.client, err = kgo.NewClient(s.settings.with(
		kgo.WithContext(connected), kgo.WithHooks(s.health, s.fetchSize), kgo.DisableAutoCommit(),
		kgo.ConsumeStartOffset(s.settings.start), kgo.ConsumeResetOffset(s.settings.clientReset()),
		kgo.FetchMaxPartitionBytes(firstFetchBytes),
		kgo.KeepControlRecords(), // an uncommitted transaction marker looks like a lost message once it expires
		kgo.OnPartitionsAssigned(s.onAssigned), kgo.AdjustFetchOffsetsFn(s.open),
		kgo.OnPartitionsRevoked(s.onRevoked), kgo.OnPartitionsLost(s.onLost),
	)...)
	if err != nil {
		return err
	}
	close(s.ready)
	var loops sync.WaitGroup
	loops.Go(func() { s.memoryLimit.Run(connected) })
	loops.Go(func() { s.lagLoop(connected) })
	loops.Go(func() { s.topicLoop(connected) })
	loops.Go(func() { s.transactionLoop(connected) })
	loops.Go(func() { s.commitLoop(connected, ctx.Done()) })
	for ctx.Err() == nil {
		s.poll(ctx)
	}
	s.release(connected, s.assigned())
	s.close(connected, disconnect)
	loops.Wait()
	s.onLost(connected, nil, nil)
	return context.Cause(ctx)
}

// close leaves the group and closes the client, within closeTimeout.
//
// franz-go leaves only after a pending join has ended, which can take a whole rebalance. The group would assign partitions
// to this member, and they would wait for its session timeout. So another client leaves in its name.
func (s *session) close(ctx context.Context, disconnect context.CancelFunc) {
	member, _ := s.client.GroupMetadata()
	timeout := time.AfterFunc(closeTimeout/2, disconnect)
	s.client.Close()
	disconnect()
	if timeout.Stop() || member == "" || s.settings.static {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout/2)
	defer cancel()
	client, err := kgo.NewClient(s.settings.with(kgo.WithContext(ctx), kgo.ConsumeTopics())...) // without topics it does not join
	if err != nil {
		return
	}
	defer client.Close()
	leave := kmsg.LeaveGroupRequest{Group: s.settings.group, MemberID: member, Members: []kmsg.LeaveGroupRequestMember{{MemberID: member}}}
	_, _ = leave.RequestWith(ctx, client) // after a failure, the session expires
}

func (s *session) poll(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	defer close(done)
	s.mu.Lock()
	s.finishPoll = func() { cancel(); <-done }
	s.mu.Unlock()
	s.cancelPoll.Store(&cancel)
	s.refetchDropped()
	for _, fetch := range s.client.PollFetches(ctx) {
		for _, t := range fetch.Topics {
			for _, fetched := range t.Partitions {
				s.distribute(partitionID{t.Topic, fetched.Partition}, commitmeta.FormatTopicID(t.TopicID), fetched)
			}
		}
	}
	s.fetchSize.raise()
}

func (s *session) distribute(id partitionID, topicID string, fetched kgo.FetchPartition) {
	s.mu.Lock()
	p := s.partitions[id]
	s.mu.Unlock()
	err := fetched.Err
	switch {
	case errors.As(err, new(*kgo.ErrGroupSession)):
		s.groupFailed(err)
	case p == nil: // revoked
		s.health.record(err)
	case errors.Is(err, kerr.UnknownTopicID), !p.start.Metadata.SameTopic(topicID):
		s.end(recreated(id.topic))
	case errors.Is(err, kerr.OffsetOutOfRange), isPositionError(err) && s.settings.clientReset() == kgo.NoResetOffset():
		s.losePosition(p, err)
	default:
		p.add(fetched)
		if err != nil {
			s.health.record(fmt.Errorf("%s: %w", id, err))
		}
	}
}

// groupFailed ends the session if this member can never join, or another one has replaced it.
func (s *session) groupFailed(err error) {
	if (remedy(err) != "" && !s.joined.Load()) || errors.Is(err, kerr.FencedInstanceID) {
		s.end(explain(err))
		return
	}
	s.health.record(err)
}

func (s *session) onAssigned(_ context.Context, _ *kgo.Client, added map[string][]int32) {
	s.joined.Store(true)
	s.health.member.Store(true)
	s.health.problem.Record(nil, false)
	s.settings.Logger.Info("partitions assigned", "added", added)
}

// open starts newly assigned partitions before franz-go fetches them.
func (s *session) open(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	<-s.ready
	starts, err := s.starts.resolve(ctx, s.client, offsets)
	if errors.Is(err, errRejoin) {
		s.end(err)
	}
	if err != nil {
		return nil, err
	}
	// Records that were polled under an earlier assignment must not reach the new streams, which
	// would commit beyond the messages in between.
	s.mu.Lock()
	finishPoll := s.finishPoll
	s.mu.Unlock()
	finishPoll()

	s.mu.Lock()
	defer s.mu.Unlock()
	defer closeCheckpoints(starts) // of the partitions that are not started below
	for id, start := range starts {
		if s.partitions[id] == nil {
			stream, err := s.streams.Open(ctx, id.String())
			if err != nil {
				return offsets, nil // Run is stopping. An error would cost the others their final commit.
			}
			s.partitions[id] = startPartition(s, id, start, stream)
			delete(starts, id)
		}
		offsets[id.topic][id.number] = s.partitions[id].start.offset
	}
	syncutil.Signal(s.commits.soon)
	return offsets, nil
}

func (s *session) onRevoked(ctx context.Context, _ *kgo.Client, revoked map[string][]int32) {
	s.release(ctx, slices.DeleteFunc(s.assigned(), func(p *partition) bool { return !slices.Contains(revoked[p.topic], p.number) }))
}

// onLost stops all partitions without a commit, because they may have new owners.
func (s *session) onLost(context.Context, *kgo.Client, map[string][]int32) {
	s.health.member.Store(false)
	lost := s.assigned()
	stopAll(lost)
	s.remove(lost)
}

// release drains partitions and commits their final offsets.
func (s *session) release(ctx context.Context, ps []*partition) {
	if len(ps) > 0 {
		stopAll(ps)
		s.commit(ctx)
		s.remove(ps)
	}
}

// remove waits for a commit in flight, which franz-go could otherwise send in a later generation.
func (s *session) remove(ps []*partition) {
	s.commits.lock()
	defer s.commits.unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range ps {
		p.start.checkpoints.Close()
	}
	maps.DeleteFunc(s.partitions, func(_ partitionID, p *partition) bool { return slices.Contains(ps, p) })
}

func (s *session) assigned() []*partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.partitions))
}

// lagInterval is how often lagLoop sends a request.
const lagInterval = 5 * time.Second

// lagLoop updates the lag of paused partitions, because they do not fetch.
func (s *session) lagLoop(ctx context.Context) {
	for syncutil.Sleep(ctx, lagInterval) {
		s.updateLag(ctx)
	}
}

func (s *session) updateLag(ctx context.Context) {
	var paused []partitionID
	for topic, numbers := range s.client.PauseFetchPartitions(nil) { // nil pauses nothing more
		for _, number := range numbers {
			paused = append(paused, partitionID{topic, number})
		}
	}
	ends := listOffsets(ctx, s.client, s.settings.isolation, timestampEnd, paused)
	for _, p := range s.assigned() {
		if end, ok := ends[p.partitionID]; ok {
			p.end.Store(end)
		}
	}
}

// commitLoop commits every CommitInterval, and earlier on request or after a failure.
func (s *session) commitLoop(ctx context.Context, stop <-chan struct{}) {
	ticker := time.NewTicker(s.settings.CommitInterval)
	defer ticker.Stop()
	waits := newWaits()
	var retry <-chan time.Time
	for {
		select {
		case <-ticker.C:
		case <-retry:
		case <-s.commits.soon:
		case <-stop:
			return
		}
		if s.commit(ctx) {
			waits.Reset()
			retry = nil
		} else {
			retry = time.After(waits.Next())
		}
	}
}

// commit commits the offsets of all assigned partitions, and reports whether that has succeeded.
func (s *session) commit(ctx context.Context) bool {
	s.commits.lock()
	defer s.commits.unlock()
	err := s.commits.commit(ctx, s.client, s.assigned())
	switch {
	case errors.Is(err, kerr.UnknownMemberID): // franz-go would rejoin and keep its positions
		s.end(fmt.Errorf("the group removed this member: %w", errRejoin))
	case err != nil && !errors.Is(err, kerr.RebalanceInProgress) && !errors.Is(err, kerr.IllegalGeneration):
		s.health.record(fmt.Errorf("commit offsets: %w", err))
	}
	return err == nil
}
