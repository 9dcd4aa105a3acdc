package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/describegroups"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// groupMembers are the members of a group that uses the classic protocol.
type groupMembers []describegroups.ResponseGroupMember

// describeGroup returns the group's members. During a rebalance, they have no subscriptions or assignments.
func (c *client) describeGroup(ctx context.Context) (groupMembers, error) {
	resp, _, err := c.sendToCoordinator(ctx, &describegroups.Request{Groups: []string{c.config.Group}}, 0)
	if err != nil {
		return nil, err
	}
	var members groupMembers
	for _, g := range resp.(*describegroups.Response).Groups {
		members = append(members, g.Members...)
	}
	return members, nil
}

var errUnassigned = errors.New("the group's leader has assigned this topic to no member: grant every member of the group Describe on it; " +
	"if the leader's client assigns only its own topics, restart that program, so that a worker becomes the leader")

// unassigned reports whether the assignments are known, and none has a partition of topic.
func (members groupMembers) unassigned(topic string) bool {
	known := false
	for _, m := range members {
		partitions, err := wire.ParseAssignment(m.MemberAssignment, []string{topic})
		if err != nil || len(partitions) > 0 {
			return false
		}
		known = known || len(m.MemberAssignment) > 0
	}
	return known
}

// foreignMember is a group member that uses another client library.
type foreignMember wire.Member

// err suggests no other group, because a new one would repeat or skip the topic's history.
func (f *foreignMember) err(group string) error {
	return outage(kafka.InconsistentGroupProtocol, "the group %q has a member of another client (%q at %s), which may bypass the inbox: "+
		"stop it, or set Config.MixedGroup to share partitions with it during a migration (see %s)", group, f.ClientID, f.Host, rollingGuide)
}

// findForeignMember returns one foreign member that may read one of Config.Topics, or nil if there
// is none or Config.MixedGroup allows them.
func (c *client) findForeignMember(ctx context.Context, members groupMembers) (*foreignMember, error) {
	if c.config.MixedGroup {
		return nil, nil
	}
	if len(members) == 0 {
		return c.findForeignMemberOfNewProtocol(ctx)
	}
	for _, m := range members {
		if len(m.MemberMetadata) > 0 && c.mayBypassInbox(wire.ParseSubscription(m.MemberMetadata)) {
			return &foreignMember{ClientID: m.ClientID, Host: m.ClientHost}, nil
		}
	}
	return nil, nil
}

// findForeignMemberOfNewProtocol recognizes other workers by their client ID, because such a group
// does not show how a subscription was encoded.
func (c *client) findForeignMemberOfNewProtocol(ctx context.Context) (*foreignMember, error) {
	members, err := c.wire.NewProtocolMembers(ctx, c.coordinator.Load(), c.config.Group)
	for _, m := range members {
		worker := m.Classic && m.ClientID == c.config.ClientID
		if c.mayBypassInbox(wire.Subscription{Topics: m.Topics, Foreign: !worker}) {
			return (*foreignMember)(&m.Member), nil
		}
	}
	return nil, err
}

// mayBypassInbox reports whether s is foreign, and has one of Config.Topics or no known topics.
func (c *client) mayBypassInbox(s wire.Subscription) bool {
	shared := func(topic string) bool { return slices.Contains(c.config.Topics, topic) }
	return s.Foreign && (len(s.Topics) == 0 || slices.ContainsFunc(s.Topics, shared))
}
