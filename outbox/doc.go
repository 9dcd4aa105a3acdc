// Package outbox implements the transactional outbox pattern. [Write] stores an event in the same
// transaction as the change it describes. After the commit, a [Dispatcher] publishes it at least
// once, always with the same ID, so that receivers can deduplicate it. See docs/outbox.md.
//
// # Design
//
// A dispatcher deletes each row once the broker has confirmed it. It stores no offset, because
// sequence values can commit out of order.
//
// Events with the same topic and key form a lane, and are published in order. Each lane belongs to
// one of 16 shards. A batch is one transaction that takes the shard's advisory lock, then reads,
// publishes and deletes its oldest events.
//
// That transaction moves a failed event to failed_messages, where package failures can manage it.
// Later events of its lane follow it there while it is being retried. Other lanes are not delayed.
//
// A batch calls the publisher once per target (see brokers.Targeter). Events for a paused or busy
// target stay in their table and cost no write. The dispatcher remembers the first few of each topic.
// It skips the rest of that topic in SQL, through an index, and reads them only as fast as the target
// takes them. A restarted dispatcher therefore needs two small batches per shard to pass any backlog.
//
// A slow call is detached: the batch leases its lanes and commits, and the results are stored when they arrive.
// Leases only avoid duplicates. Order holds without them, because every dispatcher publishes a lane
// from its oldest remaining row.
//
// A dispatcher is not built on consumer.Runner, which rolls back and repeats a batch when one
// message fails: a confirmed publish cannot be rolled back.
package outbox
