package simulation

import "time"

// A publishingIncident is the traffic of one destination, and the fault of one of its queues or receivers.
// Affected events go to that queue. Healthy ones go to another, which confirms within healthyDelay.
type publishingIncident struct {
	name  string
	via   publisherKind
	short bool // it also runs without ACKAFTER_FULL

	backlog       int           // affected events at the start
	affectedRate  int           // per second
	healthyRate   int           // per second
	lasts         time.Duration // of those two rates
	keys          int           // ordering keys of each class of events; zero means defaultKeys
	routes        int           // routing keys, subjects or receivers of the affected events
	healthyRoutes int           // zero means defaultHealthyRoutes
	alternates    bool          // the events of an ordering key have different routes

	delay    time.Duration // of each confirmation
	capacity int           // confirmations per second
	stalls   time.Duration // the queue confirms nothing for this long, again and again
	shortens time.Duration // the first of those stalls
	stuck    time.Duration // the queue confirms nothing for this long, once
	blocks   bool          // a waiting event also blocks its RabbitMQ channel

	recovers       time.Duration // the delay ends after this long; zero means never
	maxConnections int           // RabbitMQ refuses further ones
	rotates        time.Duration // RabbitMQ refuses new connections after this long, as for a changed password
}

const (
	defaultKeys          = 1999
	defaultHealthyRoutes = 3
	healthyDelay         = 2 * time.Millisecond
	betweenStalls        = 300 * time.Millisecond
	refusalDelay         = 10 * time.Millisecond // the handshake of a connection that is refused
)

type publisherKind int

const (
	viaRabbitMQ   publisherKind = iota // the real publisher, with a mock broker
	viaWebhooks                        // the real publisher, with a mock transport
	viaLocal                           // App.Local, with a slow handler
	viaSubjects                        // a model with the targets of NATS
	viaTopics                          // a model with the targets of SQS and Pub/Sub
	viaPartitions                      // a model with the targets of Kafka
)

func publishingIncidents() []publishingIncident {
	return []publishingIncident{
		{name: "publish-ordinary", healthyRate: 200, lasts: 3 * time.Second, short: true},

		// The whole broker is slow. Twelve routing keys are the manual's recipe for ordered replicas.
		{name: "publish-slow-12", backlog: 3000, keys: 600, routes: 12, delay: 2500 * time.Millisecond},
		{name: "publish-slow-backlog", backlog: 20_000, keys: 20_000, routes: 12, delay: 2500 * time.Millisecond},
		// Without the dispatcher's window, a routing key per user floods the broker.
		{name: "publish-busy-users", backlog: 20_000, keys: 20_000, routes: 20_000, capacity: 150},
		// The silence at the start makes the publisher give each routing key its own calls.
		{name: "publish-busy-12", backlog: 15_000, keys: 15_000, routes: 12, capacity: 150, stuck: 3 * time.Second},
		// Each ordering key alternates between routing keys, so every event needs a batch while those have their own calls.
		{name: "publish-hiccup", backlog: 2000, keys: 5, routes: 3, alternates: true, stuck: 3 * time.Second},

		// The broker refuses further connections, while those that are open work.
		{name: "publish-limit", backlog: 3000, keys: 600, routes: 12, delay: 2500 * time.Millisecond, recovers: 45 * time.Second,
			maxConnections: 20},
		{name: "publish-password", backlog: 2000, routes: 1, capacity: 400, healthyRate: 50, lasts: 5 * time.Second,
			rotates: 50 * time.Millisecond},
		// A refusal takes longer than a call, so the only connection is often idle again by then.
		{name: "publish-limit-1", affectedRate: 100, healthyRate: 100, lasts: 5 * time.Second, routes: 3, maxConnections: 1},

		// One queue is slow, beside healthy traffic.
		{name: "publish-busy-1", backlog: 5000, routes: 1, capacity: 200, healthyRate: 50, lasts: 20 * time.Second},
		{name: "publish-busy-200", backlog: 8000, keys: 8000, routes: 200, capacity: 300, healthyRate: 50, lasts: 20 * time.Second},
		{name: "publish-stalls-3", affectedRate: 200, healthyRate: 200, lasts: 30 * time.Second, routes: 3, stalls: 3 * time.Second},
		{name: "publish-stalls-8", affectedRate: 200, healthyRate: 200, lasts: 30 * time.Second, routes: 8, stalls: 3 * time.Second},
		// The first stall ends before the publisher gives up, and its late confirmations suggest a busy broker.
		{name: "publish-stalls-short", affectedRate: 200, healthyRate: 200, lasts: 20 * time.Second, routes: 8, stalls: 3 * time.Second,
			shortens: 1100 * time.Millisecond},

		// One queue is stuck, beside healthy traffic.
		stuckQueue("publish-stuck-3", publishingIncident{routes: 3, stuck: 40 * time.Second, lasts: 40 * time.Second}),
		stuckQueue("publish-stuck-50", publishingIncident{routes: 50, stuck: 20 * time.Second, lasts: 25 * time.Second}),
		stuckQueue("publish-stuck-users", publishingIncident{routes: 5000, keys: 5000, stuck: 40 * time.Second, lasts: 40 * time.Second}),
		stuckQueue("publish-blocked-8", publishingIncident{routes: 8, stuck: 20 * time.Second, lasts: 25 * time.Second, blocks: true}),
		stuckQueue("publish-blocked-users", publishingIncident{routes: 8, healthyRoutes: defaultKeys, stuck: 20 * time.Second, lasts: 20 * time.Second, blocks: true}),
		stuckQueue("publish-stream", publishingIncident{via: viaSubjects, routes: 5000, keys: 5000, stuck: 20 * time.Second, lasts: 20 * time.Second}),
		stuckQueue("publish-partition", publishingIncident{via: viaPartitions, routes: 1, stuck: 20 * time.Second, lasts: 20 * time.Second}),

		{name: "publish-topic", via: viaTopics, backlog: 50_000, keys: 50_000, routes: 1, delay: 50 * time.Millisecond},
		{name: "publish-webhooks", via: viaWebhooks, backlog: 500, routes: 1, delay: 100 * time.Millisecond, healthyRate: 10, lasts: 3 * time.Second},
		{name: "publish-commands", via: viaLocal, backlog: 500, routes: 1, delay: 100 * time.Millisecond},
	}
}

func stuckQueue(name string, i publishingIncident) publishingIncident {
	i.name = name
	i.affectedRate = 50
	i.healthyRate = 50
	return i
}
