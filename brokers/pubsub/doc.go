// Package pubsub connects ackafter to Google Cloud Pub/Sub: a [Source] for a consumer, and a
// [Publisher] for the outbox. Both use your client, and so its credentials, project and endpoint.
// They never close it.
//
// The package is tested on Google's emulator and pstest only, not on Google's service. The module's
// README.md describes roles, the mapping of messages, and limits.
package pubsub
