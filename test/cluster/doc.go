// Package cluster tests workers and the outbox on three-node Kafka and RabbitMQ clusters while nodes
// restart, crash and lose contact. The tests take minutes and need the build tag "cluster": run make test-cluster.
package cluster
