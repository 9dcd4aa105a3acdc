package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/describegroups"

	"github.com/ackafter/ackafter/brokers/kafka/internal/wire"
)

// sendToCoordinator sends a request to the group coordinator. See wire.Client.Send for held and resent.
func (c *client) sendToCoordinator(ctx context.Context, request protocol.Message, held time.Duration) (resp protocol.Message, resent bool, err error) {
	coordinator, err := c.findCoordinator(ctx)
	if err != nil {
		return nil, false, err
	}
	resp, resent, err = c.wire.Send(ctx, coordinator, request, held)
	if err != nil && !errors.Is(err, context.Canceled) {
		c.forgetCoordinator()
	}
	return resp, resent, err
}

// findCoordinator returns the ID of the broker that coordinates the group, and caches it.
func (c *client) findCoordinator(ctx context.Context) (int32, error) {
	if id := c.coordinator.Load(); id >= 0 {
		return id, nil
	}
	id, err := c.wire.FindCoordinator(ctx, c.config.Group)
	if err != nil {
		return -1, fmt.Errorf("group %q: %w", c.config.Group, err)
	}
	c.coordinator.Store(id)
	return id, nil
}

func (c *client) forgetCoordinator() { c.coordinator.Store(-1) }

// checkCoordinator clears the cached coordinator if err says that it moved. It returns err.
func (c *client) checkCoordinator(err error) error {
	if errors.Is(err, kafka.NotCoordinatorForGroup) || errors.Is(err, kafka.GroupCoordinatorNotAvailable) {
		c.forgetCoordinator()
	}
	return err
}

// foreignMember is a group member that uses another client library.
type foreignMember wire.Member

func (f *foreignMember) err(group string) error {
	return outage(kafka.InconsistentGroupProtocol, "the group %q has a member of another client (%q at %s), which may bypass the inbox: "+
		"set Config.MixedGroup to share partitions with it during a migration, stop it, or choose another Config.Group", group, f.ClientID, f.Host)
}

// findForeignMember returns one foreign member, or nil if there is none or Config.MixedGroup allows
// them. Members are not visible during a rebalance.
func (c *client) findForeignMember(ctx context.Context) (*foreignMember, error) {
	resp, _, err := c.sendToCoordinator(ctx, &describegroups.Request{Groups: []string{c.config.Group}}, 0)
	if err != nil || c.config.MixedGroup {
		return nil, err
	}
	classic := false
	for _, g := range resp.(*describegroups.Response).Groups {
		for _, m := range g.Members {
			classic = true
			if len(m.MemberMetadata) > 0 && wire.ParseSubscription(m.MemberMetadata).Foreign {
				return &foreignMember{ClientID: m.ClientID, Host: m.ClientHost}, nil
			}
		}
	}
	if classic {
		return nil, nil
	}
	member, err := c.wire.NewProtocolMember(ctx, c.coordinator.Load(), c.config.Group)
	return (*foreignMember)(member), err
}
