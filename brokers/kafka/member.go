package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/heartbeat"
	"github.com/segmentio/kafka-go/protocol/joingroup"
	"github.com/segmentio/kafka-go/protocol/leavegroup"
	"github.com/segmentio/kafka-go/protocol/syncgroup"

	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// member implements the classic group protocol: join, sync, heartbeat and leave. It is not safe for
// concurrent use.
type member struct {
	*client
	id              string // empty until the coordinator assigns one
	lastCoordinator int32  // the coordinator of the last attempt to join, or -1
}

// assignment is the result of joining the group.
type assignment struct {
	group, member   string
	generation      int32
	partitions      map[string][]int
	partitionCounts map[string]int // the counts that the leader assigned from; nil on other members
	topics          []wire.Topic   // this member's topics, as they were before it joined
}

// join waits for the next generation of the group.
func (m *member) join(ctx context.Context, topics []wire.Topic) (a *assignment, err error) {
	subscription := wire.EncodeSubscription(m.config.Topics, partitionCounts(topics))
	m.lastCoordinator, err = m.findCoordinator(ctx)
	if err != nil {
		return nil, err
	}
	joined, err := m.sendJoin(ctx, subscription)
	if errors.Is(err, kafka.MemberIDRequired) {
		joined, err = m.sendJoin(ctx, subscription)
	}
	if err != nil {
		return nil, err
	}
	a = &assignment{group: m.config.Group, member: m.id, generation: joined.GenerationID, topics: topics}
	request := &syncgroup.Request{GroupID: a.group, GenerationID: a.generation, MemberID: a.member}
	if joined.LeaderID == m.id {
		request.Assignments, a.partitionCounts, err = m.assignAsLeader(ctx, joined.Members)
		if err != nil {
			return nil, err
		}
	}
	resp, _, err := m.sendToCoordinator(ctx, request, m.config.SessionTimeout) // the leader may have died
	if err != nil {
		return nil, err
	}
	synced := resp.(*syncgroup.Response)
	if err := m.handleErrorCode(synced.ErrorCode); err != nil {
		return nil, err
	}
	a.partitions, err = wire.ParseAssignment(synced.Assignments, m.config.Topics)
	if err != nil {
		return nil, fmt.Errorf("the assignment by the group's leader %q cannot be read: %w", joined.LeaderID, err)
	}
	return a, nil
}

// sendJoin sends one JoinGroup request. Since Kafka 2.2, the first one returns a member ID
// immediately, and the group then waits for that member. Leaving requires the ID, so this request
// gets a grace period after ctx is canceled.
func (m *member) sendJoin(ctx context.Context, subscription []byte) (*joingroup.Response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if m.id == "" {
		var cancel func()
		ctx, cancel = syncutil.WithGracePeriod(ctx, m.config.CloseTimeout/4)
		defer cancel()
	}
	resp, _, err := m.sendToCoordinator(ctx, &joingroup.Request{
		GroupID:            m.config.Group,
		MemberID:           m.id,
		ProtocolType:       "consumer",
		SessionTimeoutMS:   int32(m.config.SessionTimeout.Milliseconds()),
		RebalanceTimeoutMS: int32(m.config.RebalanceTimeout.Milliseconds()),
		// These are kafka-go's default protocols. Only the leader's algorithm matters.
		Protocols: []joingroup.RequestProtocol{{Name: "range", Metadata: subscription}, {Name: "roundrobin", Metadata: subscription}},
	}, m.config.RebalanceTimeout)
	if err != nil {
		return nil, err
	}
	joined := resp.(*joingroup.Response)
	if joined.MemberID != "" {
		m.id = joined.MemberID
	}
	return joined, m.handleErrorCode(joined.ErrorCode)
}

// heartbeatLoop sends heartbeats until ctx is canceled, the coordinator ends the generation, or none
// has succeeded for so long that the partitions may have another owner. report receives the results.
func (m *member) heartbeatLoop(ctx context.Context, a *assignment, report func(error)) {
	c := m.config
	// A rebalance that begins right after a heartbeat removes this member after RebalanceTimeout.
	session := min(c.SessionTimeout, c.HeartbeatInterval+c.RebalanceTimeout)
	retry := brokers.NewWaits(c.Backoff)
	expires := time.Now().Add(session)
	delay := c.HeartbeatInterval
	for time.Now().Before(expires) {
		syncutil.Sleep(ctx, min(delay, time.Until(expires)))
		sent := time.Now()
		err := m.heartbeat(ctx, a, expires)
		if ctx.Err() != nil || isFenced(err) {
			return
		}
		report(explain(c, err))
		if err != nil {
			delay = min(retry.Next(), c.HeartbeatInterval)
			continue
		}
		retry.Reset()
		expires = sent.Add(session)
		delay = c.HeartbeatInterval - time.Since(sent)
	}
}

func (m *member) heartbeat(ctx context.Context, a *assignment, deadline time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	resp, _, err := m.sendToCoordinator(ctx, &heartbeat.Request{GroupID: a.group, GenerationID: a.generation, MemberID: a.member}, 0)
	if err != nil {
		return err
	}
	return m.checkCoordinator(wire.ErrorFor(resp.(*heartbeat.Response).ErrorCode))
}

// leave leaves the group. It retries once, in case the coordinator moved since the last heartbeat.
func (m *member) leave(ctx context.Context) (err error) {
	for try := 0; try < 2 && m.id != "" && ctx.Err() == nil; try++ {
		var resp protocol.Message
		resp, _, err = m.sendToCoordinator(ctx, &leavegroup.Request{GroupID: m.config.Group, MemberID: m.id}, 0)
		if err == nil {
			err = wire.ErrorFor(resp.(*leavegroup.Response).ErrorCode)
		}
		if err == nil || isFenced(err) {
			return nil
		}
		m.forgetCoordinator()
	}
	return err
}

// handleErrorCode converts a response code to an error, and clears an expired member ID.
func (m *member) handleErrorCode(code int16) error {
	if kafka.Error(code) == kafka.UnknownMemberId {
		m.id = ""
	}
	return wire.ErrorFor(code)
}

// assignAsLeader computes the assignments of all members. It also returns the partition counts
// that it used, with zero for a missing topic.
func (m *member) assignAsLeader(ctx context.Context, members []joingroup.ResponseMember) ([]syncgroup.RequestAssignment, map[string]int, error) {
	subscriptions := map[string]wire.Subscription{}
	for _, other := range members {
		s := wire.ParseSubscription(other.Metadata)
		s.Foreign = s.Foreign && !m.config.MixedGroup
		subscriptions[other.MemberID] = s
	}
	readers := eligibleMembers(subscriptions)
	topics, err := m.wire.Topics(ctx, slices.Sorted(maps.Keys(readers)))
	if err != nil {
		return nil, nil, err
	}
	partitions := partitionCounts(topics)
	shares := assign(readers, partitions)
	var all []syncgroup.RequestAssignment
	for id := range subscriptions {
		all = append(all, syncgroup.RequestAssignment{MemberID: id, Assignment: wire.EncodeAssignment(shares[id])})
	}
	return all, partitions, nil
}
