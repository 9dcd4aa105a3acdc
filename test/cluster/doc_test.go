// Package cluster tests workers and the outbox on three-node Kafka and RabbitMQ clusters while nodes
// restart, crash and lose contact. Those tests take minutes and need the build tag "cluster": run make test-cluster.
// It uses the installed RabbitMQ, and then RabbitMQ 4.
//
// Without the tag, it runs only the manual's recipe for merged RabbitMQ queues, on the shared broker. The recipe
// spreads the queues only on RabbitMQ 4, which make test-versions provides.
package cluster
