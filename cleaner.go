package ackafter

import (
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/retry/failedrow"
	"github.com/ackafter/ackafter/outbox"
	"github.com/ackafter/ackafter/retention"
)

// noSubscriber holds the period of an app without consumers and publishers, for its timeline and receipts.
const noSubscriber = "ackafter.app"

// newCleaner returns a cleaner that applies Config.Keep to the app's own subscribers. The other records in
// the schema belong to services that have made their own choice, or none.
func newCleaner(app Config, pool *pgxpool.Pool, consumers []consumer.Config[pgx.Tx], publishers []outbox.Config) (*retention.Cleaner, error) {
	cfg := app.forRetention(pool)
	for _, c := range consumers {
		cfg.Subscribers = append(cfg.Subscribers, c.Subscriber)
	}
	for _, p := range publishers {
		cfg.Subscribers = append(cfg.Subscribers, failedrow.SubscriberOf(p.Destination))
	}
	if len(cfg.Subscribers) == 0 {
		cfg.Subscribers = []string{noSubscriber}
	}
	return retention.New(cfg)
}
