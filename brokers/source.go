package brokers

import "github.com/ackafter/ackafter/consumer"

// Source is one subscription to a broker.
//
// Deprecated: Use [consumer.Source], which is the same type.
type Source = consumer.Source

// Stream is a sequence of messages with one owner.
//
// Deprecated: Use [consumer.Stream], which is the same type.
type Stream = consumer.Stream

// Releaser is a Stream that can requeue individual messages.
//
// Deprecated: Use [consumer.Releaser], which is the same type.
type Releaser = consumer.Releaser

// Validator reports configuration errors.
//
// Deprecated: Use [consumer.Validator], which is the same type.
type Validator = consumer.Validator

// Checker verifies its setup before the first message.
//
// Deprecated: Use [consumer.Checker], which is the same type.
type Checker = consumer.Checker

// Plan describes the runner's settings to a Checker.
//
// Deprecated: Use [consumer.Plan], which is the same type.
type Plan = consumer.Plan

// HealthReporter is a Source that reports why it is not delivering messages.
//
// Deprecated: Use [consumer.HealthReporter], which is the same type.
type HealthReporter = consumer.HealthReporter

// SystemNamer is a Source that names its broker in logs.
//
// Deprecated: Use [consumer.SystemNamer], which is the same type.
type SystemNamer = consumer.SystemNamer

// LogPositioner is a Message.Raw that has a unique position in a log.
//
// Deprecated: Use [consumer.LogPositioner], which is the same type.
type LogPositioner = consumer.LogPositioner

// RawCodec is a Source that can serialize Message.Raw for a message that is set aside.
//
// Deprecated: Use [consumer.RawCodec], which is the same type.
type RawCodec = consumer.RawCodec

// DeadLetter publishes messages that have no retries left.
//
// Deprecated: Use [consumer.DeadLetter], which is the same type.
type DeadLetter = consumer.DeadLetter

// Failure is a message and the reason why it was set aside.
//
// Deprecated: Use [consumer.Failure], which is the same type.
type Failure = consumer.Failure
