// Package e2e tests the runner, the inbox and the adapters together on real servers, while processes
// are killed, servers are stopped and networks fail.
//
// harness_test.go has the common fixture, child_test.go the worker process for crash tests, and
// feed_test.go the abstraction over RabbitMQ and Kafka.
package e2e

//go:generate go test -short -run ^TestCrashMatrixPage$ . -write
