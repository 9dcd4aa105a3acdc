// Package debezium lets a real Debezium engine read the outbox with the settings of
// docs/kafka.md. It needs Java and Maven, and fetches about 40 MB once.
package debezium
