package store

import (
	"context"
	"fmt"
	"time"

	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// This file lets retention count from the retry that succeeds. A deduplication record has the time at which its message
// was set aside. If that message is repaired a month later, the next cleanup would delete the record, and a resend would
// take effect again. So the transaction of a delayed retry renews the record, by giving it the current time.
//
// The renewal is an update, because other tables may refer to the record. It precedes the handler, which may make the
// transaction read-only or change its role, and is rolled back if the handler fails.

// renewalAge returns the age from which a record is renewed, as an SQL interval. Renewing younger ones would slow down
// the backlog of a short incident, and gain at most a hundredth of the horizon.
func renewalAge(horizon time.Duration) string {
	age := time.Hour
	if horizon > 0 {
		age = min(age, horizon/100)
	}
	return fmt.Sprintf("%f seconds", age.Seconds())
}

// renewalAge returns the age that Check has set, or that of a subscriber without a horizon.
func (s *subscriberState) renewalAge() string {
	if age := s.renewAfter.Load(); age != nil {
		return *age
	}
	return renewalAge(0)
}

// addRenewal renews the record of one message.
func (s *retrySession) addRenewal(p *pipeline.Pipeline, id string) {
	p.Add(s.in.sql.renew, s.subscriber, id, s.state.renewalAge())
}

// addTakeStatement adds the statement that takes the rows of a batch. It also renews their records, unless
// they have no ctid on this server.
func (s *retrySession) addTakeStatement(p *pipeline.Pipeline, ids []string) *pipeline.Statement {
	if s.layout.Remote {
		return p.Add(s.in.sql.take, s.subscriber, ids)
	}
	return p.Add(s.in.sql.takeAndRenew, s.subscriber, ids, s.state.renewalAge())
}

// renewRemote renews the records of b if they have no ctid. It sends a statement for each, because Citus
// serializes the transactions that update several shards in one statement.
func (s *retrySession) renewRemote(ctx context.Context, b *retryBatch) error {
	if !s.layout.Remote {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.in.transferTimeout(0))
	defer cancel()
	p := pipeline.New()
	for id := range b.loaded {
		s.addRenewal(p, id)
	}
	return s.send(ctx, p)
}
