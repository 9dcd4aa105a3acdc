package nats

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// refresh reads the consumer's state, verifies that it is still the same consumer, and follows its settings.
func (s *subscription) refresh(ctx context.Context) error {
	generation := s.conn.generation()
	server := s.conn.nc.ConnectedServerId()
	if err := s.conn.check(generation); err != nil { // a disconnected client reports no ID, which would look like a restart
		return err
	}
	info, err := consumerInfo(ctx, s.conn, s.source.cfg)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound), errors.Is(err, jetstream.ErrStreamNotFound), errors.Is(err, errPush):
		s.stream.end()
		return fmt.Errorf("%w (%w)", err, errLost)
	case err != nil:
		return err
	case !info.Created.Equal(s.info.Created):
		return s.replaced()
	}
	if err := checkConsumer(info.Config); err != nil {
		s.stream.end()
		return fmt.Errorf("nats: cannot use %s: %w (%w)", s.source.cfg.describe(), err, errLost)
	}
	// After a reconnect, only the connected server is known to have kept running.
	isHostedElsewhere := info.Cluster != nil && info.Cluster.Leader != s.conn.nc.ConnectedServerName()
	if server != s.infoServer || (generation != s.infoGeneration && isHostedElsewhere) {
		s.stream.recordPossibleRestart()
	}
	s.infoServer = server
	s.followPolicy(s.info.Config, info.Config)
	s.reportRisks(s.info.Config, info.Config)
	s.reportPause(s.info, info)
	s.setInfo(info, generation)
	return nil
}

// followPolicy discards what the subscription has learned under another PriorityPolicy.
func (s *subscription) followPolicy(before, now jetstream.ConsumerConfig) {
	if now.PriorityPolicy == before.PriorityPolicy {
		return
	}
	s.pin = "" // the server rejects it under any other policy
	s.sharing.interrupt()
	if before.PriorityPolicy == jetstream.PriorityPolicyPinned {
		s.source.log.Info("the consumer is no longer pinned; the server may deliver nothing until its last pin has expired",
			"pinned_ttl", before.PinnedTTL.String())
	}
}

// reportRisks warns of the new settings that Check would have warned of.
func (s *subscription) reportRisks(before, now jetstream.ConsumerConfig) {
	for _, risk := range consumerRisks(now) {
		if !slices.Contains(consumerRisks(before), risk) {
			s.source.log.Warn("the consumer was changed", "problem", "it "+risk)
		}
	}
}

// reportPause logs the beginning and the end of a pause on the server. before is nil for a new subscription.
// The source stays healthy, because an operator's pause must not fail a readiness probe.
func (s *subscription) reportPause(before, now *jetstream.ConsumerInfo) {
	wasPaused := before != nil && before.Paused
	switch {
	case now.Paused && !wasPaused:
		s.source.log.Warn("the consumer is paused on the server; resume it with `nats consumer resume`", "until", now.Config.PauseUntil)
	case wasPaused && !now.Paused:
		s.source.log.Info("the consumer is no longer paused on the server")
	}
}

// replaced ends the stream at once, because its acknowledgements could now settle other messages.
func (s *subscription) replaced() error {
	s.stream.end()
	return fmt.Errorf("nats: %w: %s was recreated or reset", errLost, s.source.cfg.describe())
}

func (s *subscription) setInfo(info *jetstream.ConsumerInfo, generation uint64) {
	s.info = info
	s.infoAt = time.Now()
	s.infoGeneration = generation
	shortest := int64(slices.Min(s.leases()))
	earlier := s.ackWait.Swap(shortest)
	if shortest < earlier {
		signal(s.ackWaitChanged)
	}
	if !keepsOrder(info.Config) {
		s.stream.forbidKeys()
	}
	s.stream.verified(generation)
	s.source.status.recordBacklog(int64(info.NumPending), int64(min(s.stream.held(), info.NumAckPending)))
}

// leases returns the times for which the server may wait for an acknowledgement.
func (s *subscription) leases() []time.Duration {
	return append([]time.Duration{s.info.Config.AckWait}, s.info.Config.BackOff...)
}

func (s *subscription) isPinning() bool {
	return s.info.Config.PriorityPolicy == jetstream.PriorityPolicyPinned
}

func (s *subscription) isStandby() bool { return s.isPinning() && s.pin == "" }
