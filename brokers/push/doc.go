// Package push feeds a [consumer.Runner] from a loop or a callback that you already have. The
// loop keeps its client library, and gains deduplication, retries, ordering by key, group commit
// and protection against poison messages.
//
// The loop passes messages to [Source.Deliver] and acknowledges them if the result is nil:
//
//   - Nil means that each message is committed, a duplicate, or set aside. Deliver never returns
//     a handler's error, and it blocks during a database outage.
//   - An error means that the outcome is unknown. Do not acknowledge the message or deliver later
//     ones with its key. If it still takes effect, its next delivery is a duplicate.
//   - Messages with the same key are handled in the order of the calls.
//   - Group commit (consumer.Config.MaxBatch) needs several messages per call, or concurrent calls.
//   - Messages are copied, except for Raw, so the caller may reuse their memory.
//   - Context values do not reach the handler. Trace context travels in headers.
//
// docs/existing-service.md has a recipe for kafka-go, and this directory's README.md has those for
// confluent-kafka-go, amqp091-go, sarama, franz-go and Watermill.
package push
