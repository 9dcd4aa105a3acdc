// Package replicatest runs brokertest.RunReplicas on PostgreSQL.
package replicatest

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/brokertest"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

// Subscription has the fields of brokertest.ReplicaHarness that concern the broker.
type Subscription struct {
	NewSource func(keyed bool) consumer.Source
	Publish   func(context.Context, ...*consumer.Message) error
}

// Run runs the suite as a parallel subtest. Each case gets a new subscription and a new schema.
func Run(t *testing.T, name string, features brokertest.ReplicaFeatures, subscribe func(*testing.T) Subscription) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		brokertest.RunReplicas(t, func(t *testing.T) brokertest.ReplicaHarness[pgx.Tx] {
			db := pgtest.New(t)
			in, err := inbox.NewWithConfig(db.Pool, inbox.Config{Schema: db.Schema})
			require.NoError(t, err)
			s := subscribe(t)
			return brokertest.ReplicaHarness[pgx.Tx]{NewSource: s.NewSource, Publish: s.Publish, Inbox: in, Features: features}
		})
	})
}
