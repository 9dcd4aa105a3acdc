// Package sqs connects ackafter to standard and FIFO queues of Amazon SQS: a [Source] for a
// consumer, and a [Publisher] for the outbox. Both use your client, and so its credentials, region
// and endpoint.
//
// The package is tested on the ElasticMQ emulator only, not on Amazon's service. The module's README.md
// describes permissions, the mapping of messages, and limits.
package sqs
